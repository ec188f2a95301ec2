package console

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
)

// manifests caches what the manifests of apps say about topics.
type manifests struct {
	mu    sync.Mutex
	plans map[string]planVersion // that were read, by app
	declarations
}

// declarations has the formats of topics, and the apps that own internal topics. Its maps do not change.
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

// declared reads the manifests if they have changed. It leaves out those that it cannot read.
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
				for _, topic := range ownTopics(app, m) {
					f.owners[topic] = app
				}
			}
		}
		if ctx.Err() != nil {
			f.plans = nil // try again
		}
	}
	return f.declarations
}

// ownTopics returns the internal topics of an app. Any client can write a manifest, so it cannot claim topics with other names.
func ownTopics(app string, m *deploy.Manifest) []string {
	topics := append(m.OwnTopics(), plan.ManifestTopicName(app))
	for _, t := range slices.Concat(m.Topics, m.Repartitions) {
		topics = append(topics, plan.RedriveTopic(app, t.Topic))
	}
	return slices.DeleteFunc(topics, func(name string) bool { return !strings.HasPrefix(name, app+"-") })
}
