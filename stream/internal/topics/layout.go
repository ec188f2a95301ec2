package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// LayOut computes the layout from the plan and the cluster's topics. It treats the outputs in assumed as if they
// existed.
func (set *Set) LayOut(ctx context.Context, assumed ...string) error {
	manifest := plan.ManifestTopicName(set.cfg.App)
	names := set.Names()
	if slices.Contains(names, manifest) {
		return fmt.Errorf("the topology uses topic %q, which contains the plan of the app: use another topic or AppID", manifest)
	}
	topics, err := set.cfg.Client.Topics(ctx, append(names, manifest)...)
	if err != nil {
		return err
	}
	if missing := set.missingTopics(topics, assumed); len(missing) > 0 {
		late, err := set.cfg.Client.NeededTopics(ctx, missing...)
		if err != nil {
			return err
		}
		topics = maps.Collect(maps.All(topics)) // copy before modifying, because other callers may share the map
		maps.Copy(topics, late)
	}
	_, ran := topics[manifest]
	counts := make(map[string]int32)
	for name, t := range topics {
		counts[name] = max(int32(len(t.Partitions)), set.assumed[name])
	}
	for _, name := range assumed {
		counts[name] = max(1, set.cfg.Plan.SettingsOf(name, counts).Partitions)
	}
	set.assumeOwnEvents(counts)
	if err := set.assumeFeeds(ctx, counts); err != nil {
		return err
	}
	if err := set.checkFeeds(ctx); err != nil {
		return err
	}
	if ran && set.cfg.Drain {
		if err := set.keepSinkPartitions(ctx, counts); err != nil {
			return err
		}
	}
	set.cfg.IDs.Note(topics)
	layout, err := assign.NewLayout(set.cfg.Plan, set.cfg.App, counts)
	if err != nil {
		return err // keep the previous layout, which a running process needs in order to shut down
	}
	if ran {
		if layout, err = set.keepRewoundPartitions(ctx, layout, counts); err != nil {
			return err
		}
	}
	set.layout.Store(layout)
	return nil
}

// keepRewoundPartitions returns a layout in which the tables that a reset has deleted get their earlier partition counts, so that
// they can correct their outputs. If the program doesn't allow that, it returns layout.
func (set *Set) keepRewoundPartitions(ctx context.Context, layout *assign.Layout, counts map[string]int32) (*assign.Layout, error) {
	missing := map[string]string{} // changelogs, by store
	for _, sub := range set.cfg.Plan.SubTopologies {
		for _, store := range sub.Stores {
			if changelog := plan.ChangelogTopic(set.cfg.App, store); !store.NoChangelog && counts[changelog] == 0 {
				missing[store.Name] = changelog
			}
		}
	}
	if len(missing) == 0 {
		return layout, nil
	}
	earlier, err := plantopic.ReadRewoundPartitions(ctx, set.cfg.Client, set.cfg.App)
	if err != nil {
		return nil, err
	}
	for store, changelog := range missing {
		counts[changelog] = earlier[store]
	}
	if kept, err := assign.NewLayout(set.cfg.Plan, set.cfg.App, counts); err == nil {
		return kept, nil
	}
	return layout, nil
}

// missingTopics returns the inputs and outputs that the app cannot start without, and that are neither found nor assumed.
func (set *Set) missingTopics(found map[string]*client.Topic, assumed []string) []string {
	used := set.Names()
	return slices.DeleteFunc(manifest.ExternalTopics(set.cfg.Plan), func(name string) bool {
		isCreatedLater := set.cfg.Plan.IsOwnEvents(name) || set.cfg.Plan.FeedOf(name) != nil
		return isCreatedLater || found[name] != nil || slices.Contains(assumed, name) || !slices.Contains(used, name)
	})
}

// assumeOwnEvents fills in counts for the event topics that don't exist yet, using the partition counts that the Creator
// will give them.
func (set *Set) assumeOwnEvents(counts map[string]int32) {
	for events, input := range set.cfg.Plan.OwnEvents() {
		if count, exists := counts[input]; exists && counts[events] == 0 {
			counts[events] = count
		}
	}
}

// assumeFeeds fills in counts for the sources' topics that don't exist yet, using the partition counts that
// Creator.CreateFeeds will give them.
func (set *Set) assumeFeeds(ctx context.Context, counts map[string]int32) error {
	for _, f := range set.cfg.Plan.Feeds {
		if counts[f.Topic] > 0 {
			continue
		}
		counts[f.Topic] = max(1, set.cfg.Plan.SettingsOf(f.Topic, counts).Partitions)
		if input, ok := f.Partitioned(); ok {
			n, err := input.Partitions(ctx)
			if err != nil {
				return fmt.Errorf("source %q is new, and its topic needs as many partitions as its input: %w", f.Name, err)
			}
			counts[f.Topic] = max(counts[f.Topic], n)
		}
	}
	return nil
}

// checkFeeds returns an error if a feed's existing topics don't fit the program.
func (set *Set) checkFeeds(ctx context.Context) error {
	for _, f := range set.cfg.Plan.Feeds {
		positions := plan.PositionTopic(set.cfg.App, f.Name)
		found, err := set.cfg.Client.Topics(ctx, f.Topic, positions)
		switch {
		case err != nil:
			return err
		case found[f.Topic] == nil && found[positions] != nil:
			return fmt.Errorf("topic %q was deleted, but source %q would continue after the deleted records: "+
				"to read its input from the beginning, run `leat topic delete %s` and `leat app reset %s`", f.Topic, f.Name, positions, set.cfg.App)
		case found[f.Topic] == nil:
			continue
		}
		settings, err := set.cfg.Client.TopicConfigs(ctx, f.Topic)
		if errors.Is(err, client.ErrUnknownTopic) { // another process has just created it
			continue
		} else if err != nil {
			return err
		}
		if policy := settings[f.Topic]["cleanup.policy"].Value; policy != feedPolicy(f) {
			return fmt.Errorf("source %q needs cleanup.policy=%s, but its topic %q has %s: "+
				"if the source has changed between a stream and a table, give it a new name and start once with --reset", f.Name, feedPolicy(f), f.Topic, policy)
		}
	}
	return nil
}

// keepSinkPartitions limits the sink topics' partition counts to those in the recorded plan.
func (set *Set) keepSinkPartitions(ctx context.Context, counts map[string]int32) error {
	recorded, err := plantopic.ReadManifest(ctx, set.cfg.Client, set.cfg.App)
	if err != nil || recorded == nil {
		return err
	}
	for _, t := range recorded.Repartitions {
		if t.Role == manifest.Sink && counts[t.Topic] > t.Partitions {
			counts[t.Topic] = t.Partitions
		}
	}
	return nil
}
