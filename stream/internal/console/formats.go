package console

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/tool/decode"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/lifecycle/declared"
)

// manifests caches what the apps' plans declare about topics.
type manifests struct {
	mu       sync.Mutex
	versions map[string]planVersion // the versions last read, by plan topic
	declarations
}

// declarations holds the apps' plans, and the topics' owners according to those plans. Both are immutable.
type declarations struct {
	plans  declared.Plans
	owners map[string]inspect.Owner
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
	plans := s.declared(now).plans
	ctx, cancel := context.WithTimeout(s.ctx, s.console.partTimeout)
	defer cancel()
	formats, _ := plans.Formats(ctx, s.client, topic)
	return formats
}

// declared returns the apps' topic declarations, rereading the manifests if any has changed. Unreadable manifests are
// skipped.
func (s *session) declared(now *snapshot) declarations {
	versions := map[string]planVersion{}
	for _, g := range slices.Concat(now.groups, now.apps) {
		if t := now.topics[plan.ManifestTopicName(g.Name)]; t != nil {
			versions[t.Name] = planVersion{t.ID, now.ends[client.Partition{Topic: t.Name}]}
		}
	}
	f := &s.manifests
	f.mu.Lock()
	defer f.mu.Unlock()
	if !maps.Equal(versions, f.versions) {
		ctx, cancel := context.WithTimeout(s.ctx, s.console.partTimeout)
		defer cancel()
		f.versions = versions
		f.plans, _ = declared.Read(ctx, s.client, slices.Collect(maps.Keys(versions)))
		f.owners, _ = f.plans.Owners(ctx, s.client)
		if ctx.Err() != nil {
			f.versions = nil // don't cache the failure, so that the next call retries
		}
	}
	return f.declarations
}
