package plantopic

import (
	"context"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// UnusedTopics returns the sorted names of an app's unused topics: those that earlier programs have left behind, and the
// copies that an abandoned rescale has made. The manifest may be nil.
func UnusedTopics(ctx context.Context, c *client.Client, m *manifest.Manifest) ([]string, error) {
	if m == nil {
		return nil, nil
	}
	existing, err := c.TopicNames(ctx)
	if err != nil {
		return nil, err
	}
	unused, err := abandonedCopies(ctx, c, m, existing)
	if err != nil {
		return nil, err
	}
	retired := m.UnusedTopics()
	found, err := c.FindTopics(ctx, retired) // unlike a listing, this fails if the client may not see a topic
	if err != nil {
		return nil, err
	}
	unused = slices.AppendSeq(unused, maps.Keys(found))
	slices.Sort(unused)
	return unused, nil
}

// abandonedCopies returns the changelogs that a rescale has created, if the app hasn't adopted them and nobody is filling
// them. They are named like those of a rebuild, but a rebuild has a plan topic.
func abandonedCopies(ctx context.Context, c *client.Client, m *manifest.Manifest, existing []string) (copies []string, err error) {
	known := m.InternalTopics()
	for _, topic := range existing {
		id, isRebuilt := plan.RebuildOfChangelog(m.App, topic)
		group := plan.RebuildApp(m.App, id)
		if !isRebuilt || slices.Contains(known, topic) || m.Uses(topic) || slices.Contains(existing, plan.ManifestTopicName(group)) {
			continue
		}
		isBeingFilled, err := IsRunning(ctx, c, group)
		if err != nil {
			return nil, err
		}
		if !isBeingFilled {
			copies = append(copies, topic)
		}
	}
	return copies, nil
}
