// Package topics describes and creates the topics of an app. A [Set] knows their names, partition counts and tasks,
// and [IDs] tells a recreated topic from its predecessor. A [Creator] creates the internal topics and corrects their
// settings.
package topics

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// ErrPartitionsAdded means that partitions were added to a topic by which the app's state is partitioned. The app
// fails, because keys would now reach tasks that don't have their state.
var ErrPartitionsAdded = errors.New("a topic's partition count has changed, but the app's state depends on it")

// Config configures a [Set].
type Config struct {
	App    string
	Plan   *plan.Physical
	Client *client.Client
	IDs    *IDs
	// Drain is copied from stream.Config.
	Drain bool
}

// Set describes the topics that an app's plan uses, and how their partitions map to tasks.
//
// The layout is nil until [Set.LayOut] has succeeded. After that it can be replaced, but is never modified. All methods
// except [Set.UseRebuilds], [Set.UseDeployment] and [Set.AssumePartitions] are safe for concurrent use.
type Set struct {
	// cfg.Plan is replaced by [Set.UseRebuilds] and [Set.UseDeployment].
	cfg Config
	// repartition marks the internal topics whose records are deleted after processing. It never changes.
	repartition map[string]bool
	// assumed holds the argument of [Set.AssumePartitions].
	assumed map[string]int32
	// layout holds an *assign.Layout. With an atomic.Pointer, every importer would have to recompile its generic methods.
	layout atomic.Value
}

// NewSet returns the topics of a plan. It does not ask the cluster yet.
func NewSet(cfg Config) *Set {
	set := &Set{cfg: cfg, repartition: make(map[string]bool)}
	for _, s := range cfg.Plan.SubTopologies {
		for _, source := range s.Sources {
			set.repartition[source.FullName(cfg.App)] = source.Internal || source.Redrive
		}
		for _, sink := range s.Sinks {
			set.repartition[sink.FullName(cfg.App)] = sink.Internal
		}
	}
	return set
}

// UseRebuilds points the plan's stores at the changelogs of rebuilds, see [plan.Physical.WithRebuilds]. Call it only
// before other goroutines use the Set.
func (set *Set) UseRebuilds(rebuilds map[string]string) {
	set.cfg.Plan = set.cfg.Plan.WithRebuilds(rebuilds)
}

// UseDeployment applies [plan.Physical.WithChangedJoins] to the plan. Call it right after [Set.UseRebuilds].
func (set *Set) UseDeployment(d *plan.Deployment) {
	set.cfg.Plan = set.cfg.Plan.WithChangedJoins(d)
}

// AssumePartitions makes [Set.LayOut] use the partition counts that a rescale is going to give some topics. Call it only
// before other goroutines use the Set.
func (set *Set) AssumePartitions(counts map[string]int32) { set.assumed = counts }

// Plan returns the plan with the changelogs that the process will use. It doesn't change after startup.Deployer.Prepare.
func (set *Set) Plan() *plan.Physical { return set.cfg.Plan }

// Layout returns the app's current tasks and partition counts. The layout is replaced when partitions are added, so
// call Layout only once if you need a consistent view.
func (set *Set) Layout() *assign.Layout {
	layout, _ := set.layout.Load().(*assign.Layout)
	return layout
}

// ReplaceLayout publishes a new layout after partition counts have changed.
func (set *Set) ReplaceLayout(layout *assign.Layout) { set.layout.Store(layout) }

// Internal reports whether a source is one of the app's internal topics, which must never lose records.
func (set *Set) Internal(source string) bool { return set.repartition[source] }

// LeastPartitions returns the layout's partition count for a topic through which the app sends records to its own tasks, and 0
// for other topics. Just after a rescale, some brokers may still report the previous count.
func (set *Set) LeastPartitions(topic string) int32 {
	if set.Internal(topic) || set.cfg.Plan.FeedOf(topic) != nil {
		return set.Layout().Partitions[topic]
	}
	return 0
}

// Names returns the sorted names of all topics that the plan reads or writes, including internal ones.
func (set *Set) Names() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(set.cfg.Plan.Topics(set.cfg.App)))))
}

// Reads returns the partitions that tasks read, in order.
func (set *Set) Reads(layout *assign.Layout, tasks ...plan.TaskID) []client.Partition {
	var out []client.Partition
	for _, id := range tasks {
		for _, topic := range layout.Reads(set.cfg.Plan, set.cfg.App, id) {
			out = append(out, client.Partition{Topic: topic, Partition: id.Partition})
		}
	}
	slices.SortFunc(out, client.Partition.Compare)
	return slices.Compact(out)
}

// TaskCount returns the number of tasks of a sub-topology.
func (set *Set) TaskCount(sub int) int32 {
	return set.Layout().TaskCount(&set.cfg.Plan.SubTopologies[sub], set.cfg.App)
}

// Manifest describes the durable state of the app.
func (set *Set) Manifest() *manifest.Manifest {
	return manifest.New(set.cfg.Plan, set.cfg.App, set.Layout().Partitions)
}

// PartitionsOf returns the partitions that the layout has for some topics.
func (set *Set) PartitionsOf(topics ...string) (partitions []client.Partition) {
	for _, topic := range topics {
		partitions = append(partitions, client.PartitionRange(topic, 0, set.Layout().Partitions[topic])...)
	}
	return partitions
}

// IgnoresAddedPartitions reports whether the app keeps using only a topic's previous partitions. A drain does that for
// sink topics, so that no record can overtake an earlier one with the same key.
func (set *Set) IgnoresAddedPartitions(topic string) bool {
	return set.cfg.Drain && slices.Contains(set.Manifest().SinkTopics(), topic)
}

// NamesOf returns the distinct topics in a sorted list of partitions.
func NamesOf(partitions []client.Partition) []string {
	names := make([]string, len(partitions))
	for i, p := range partitions {
		names[i] = p.Topic
	}
	return slices.Compact(names)
}
