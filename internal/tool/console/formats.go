package console

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/console/decode"
)

// declaredFormats are the formats in the manifests of apps.
type declaredFormats struct {
	mu      sync.Mutex
	plans   map[string]planVersion // from which byTopic was read, by app
	byTopic map[string]decode.Formats
}

type planVersion struct {
	topic [16]byte
	end   int64
}

// formatsOf returns the formats that apps declare for a topic. They are only hints, so it ignores errors.
func (s *session) formatsOf(topic string) decode.Formats {
	now, err := s.snapshot()
	if err != nil {
		return decode.Formats{}
	}
	plans := map[string]planVersion{}
	for _, g := range now.groups {
		if t := now.topics[plan.ManifestTopicName(g.Name)]; t != nil {
			plans[g.Name] = planVersion{t.ID, now.ends[client.Partition{Topic: t.Name}]}
		}
	}
	f := &s.formats
	f.mu.Lock()
	defer f.mu.Unlock()
	if !maps.Equal(plans, f.plans) {
		ctx, cancel := context.WithTimeout(s.ctx, s.console.partTimeout)
		defer cancel()
		f.plans, f.byTopic = plans, map[string]decode.Formats{}
		for _, app := range slices.Sorted(maps.Keys(plans)) {
			if m, _ := plantopic.ReadManifest(ctx, s.client, app); m != nil {
				maps.Copy(f.byTopic, decode.FormatsOf(m))
			}
		}
		if ctx.Err() != nil {
			f.plans = nil // try again
		}
	}
	return f.byTopic[topic]
}
