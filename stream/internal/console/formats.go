package console

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// manifests caches the topic information from all apps' manifests.
type manifests struct {
	mu    sync.Mutex
	plans map[string]planVersion // the versions last read, by app
	declarations
}

// declarations maps topics to their record formats, and internal topics to the apps that own them. The maps are
// immutable.
type declarations struct {
	formats map[string]recordFormats
	owners  map[string]string
}

type planVersion struct {
	topic [16]byte
	end   int64
}

// formatsOf returns the formats that apps declare for a topic. They are only hints, so it ignores errors.
func (s *session) formatsOf(topic string) recordFormats {
	now, err := s.snapshot()
	if err != nil {
		return recordFormats{}
	}
	return s.declared(now).formats[topic]
}

// declared returns the apps' topic declarations, rereading the manifests if any has changed. Unreadable manifests are
// skipped.
func (s *session) declared(now *snapshot) declarations {
	plans := map[string]planVersion{}
	for _, g := range now.groups {
		if t := now.topics[plan.ManifestTopicName(g.Name)]; t != nil {
			plans[g.Name] = planVersion{t.ID, now.ends[client.Partition{Topic: t.Name}]}
		}
	}
	f := &s.manifests
	f.mu.Lock()
	defer f.mu.Unlock()
	if !maps.Equal(plans, f.plans) {
		ctx, cancel := context.WithTimeout(s.ctx, s.console.partTimeout)
		defer cancel()
		f.plans = plans
		f.declarations = declarations{map[string]recordFormats{}, map[string]string{}}
		for _, app := range slices.Sorted(maps.Keys(plans)) {
			if m, _ := plantopic.ReadManifest(ctx, s.client, app); m != nil {
				maps.Copy(f.formats, declaredFormats(m))
				for _, topic := range m.CreatedTopics() {
					if plan.IsCreatedName(app, topic) { // a manifest could claim any topic
						f.owners[topic] = app
					}
				}
			}
		}
		if ctx.Err() != nil {
			f.plans = nil // don't cache the failure, so that the next call retries
		}
	}
	return f.declarations
}
