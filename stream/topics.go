package stream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
)

// purgeInterval is the time between two deletions of records that the app no longer needs.
const purgeInterval = 30 * time.Second

// prepareTopics combines the plan with the topics of the cluster, compares it with the plan of the last run and creates
// missing internal topics. It writes the plan first, so that no internal topic exists without one.
func (a *App) prepareTopics(ctx context.Context) error {
	ran, err := a.layOut(ctx)
	if err != nil {
		return err
	}
	a.client.ExpectTopics() // from here on, the app asks only about topics that it has seen or created
	if err := a.settlePlan(ctx, ran); err != nil {
		return err
	}
	if err := a.settleBeginnings(ctx); err != nil {
		return err
	}
	wanted := a.internalTopics()
	if ran || len(wanted) > 0 {
		wanted = append(wanted, a.planTopic())
	}
	return a.createInternal(ctx, wanted)
}

// planTopic describes the topic that contains the plan of the app.
func (a *App) planTopic() client.NewTopic {
	return plantopic.Describe(a.cfg.AppID, a.cfg.ReplicationFactor)
}

// layOut combines the plan with the topics of the cluster. ran reports whether the cluster has a plan of the app.
func (a *App) layOut(ctx context.Context) (ran bool, err error) {
	manifest := plan.ManifestTopicName(a.cfg.AppID)
	names := a.usedTopics()
	if slices.Contains(names, manifest) {
		return false, fmt.Errorf("the topology uses topic %q, which contains the plan of the app: use another topic or AppID", manifest)
	}
	topics, err := a.client.Topics(ctx, append(names, manifest)...)
	if err != nil {
		return false, err
	}
	_, ran = topics[manifest]
	counts := make(map[string]int32)
	for name, t := range topics {
		counts[name] = int32(len(t.Partitions))
	}
	a.ids.note(topics)
	layout, err := assign.NewLayout(a.plan, a.cfg.AppID, counts)
	a.layout.Store(layout)
	return ran, err
}

// usedTopics returns the topics that the plan reads and writes, with all internal topics, in order.
func (a *App) usedTopics() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a.plan.Topics(a.cfg.AppID)))))
}

// reads returns the partitions that tasks read, in order.
func (a *App) reads(layout *assign.Layout, tasks ...plan.TaskID) []client.Partition {
	var out []client.Partition
	for _, id := range tasks {
		for _, topic := range layout.Reads(a.plan, a.cfg.AppID, id) {
			out = append(out, client.Partition{Topic: topic, Partition: id.Partition})
		}
	}
	slices.SortFunc(out, client.Partition.Compare)
	return slices.Compact(out)
}

// internalTopics describes the repartition and changelog topics, ordered by name.
func (a *App) internalTopics() []client.NewTopic {
	byName := make(map[string]client.NewTopic)
	add := func(name string, partitions int32, config map[string]string) {
		byName[name] = client.NewTopic{Name: name, Partitions: partitions, Replication: a.cfg.ReplicationFactor, Config: config}
	}
	repartition := func(t plan.Topic) {
		if name := t.FullName(a.cfg.AppID); t.Internal {
			// Records are never deleted by age, because a late reader needs all of them. See purge.
			a.repartition[name] = true
			add(name, a.layout.Load().Partitions[name], plantopic.Config("delete"))
		}
	}
	for i := range a.plan.SubTopologies {
		s := &a.plan.SubTopologies[i]
		for _, source := range s.Sources {
			if source.Redrive {
				a.repartition[source.Name] = true
			}
			repartition(source.Topic)
		}
		for _, sink := range s.Sinks {
			repartition(sink.Topic)
		}
		for _, spec := range s.Logged() {
			add(plan.ChangelogTopic(a.cfg.AppID, spec.Name), a.taskCount(s.ID), plantopic.Config(changelogPolicy(spec)))
		}
	}
	out := make([]client.NewTopic, 0, len(byName))
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		out = append(out, byName[name])
	}
	return out
}

// taskCount returns the number of tasks of a sub-topology.
func (a *App) taskCount(sub int) int32 {
	var n int32
	for _, t := range a.layout.Load().Tasks {
		if t.SubTopology == sub {
			n++
		}
	}
	return n
}

// createInternal creates missing internal topics and checks the partitions of the others. Another process may create the same
// topics at the same time.
func (a *App) createInternal(ctx context.Context, wanted []client.NewTopic) error {
	if len(wanted) == 0 {
		return nil
	}
	names := make([]string, len(wanted))
	for i, t := range wanted {
		names[i] = t.Name
	}
	for try := 0; ; try++ {
		topics, err := a.client.Topics(ctx, names...)
		if err != nil {
			return err
		}
		var missing []client.NewTopic
		for _, w := range wanted {
			t, ok := topics[w.Name]
			if !ok {
				missing = append(missing, w)
				continue
			}
			if n := int32(len(t.Partitions)); n != w.Partitions {
				return fmt.Errorf("internal topic %q has %d partitions, but the topology needs %d, because its input has changed: "+
					"start the app over with `leat app reset %s`, or run it under another AppID", w.Name, n, w.Partitions, a.cfg.AppID)
			}
		}
		if len(missing) == 0 {
			return a.settleConfigs(ctx, wanted)
		}
		if try > 100 {
			return fmt.Errorf("internal topic %q was created, but the brokers do not list it: check that Config.Bootstrap names brokers of one cluster", missing[0].Name)
		}
		for _, t := range missing {
			err := plantopic.Create(ctx, a.client, t)
			if errors.Is(err, client.ErrTopicExists) && pauseFor(ctx, 20*time.Millisecond) {
				continue // another process has just created it
			}
			if err != nil {
				return err
			}
			a.log.Info().Str("topic", t.Name).Int32("partitions", t.Partitions).Msg("created an internal topic")
		}
	}
}

// purge deletes records of repartition topics after the tasks have committed them, and records of changelogs after their
// windows have expired.
func (a *App) purge(ctx context.Context) {
	done, stuck := make(map[client.Partition]int64), make(map[*worker]int64)
	for pauseFor(ctx, purgeInterval) {
		a.reportStuck(stuck)
		a.purgeOnce(ctx, done)
	}
}

// purgeOnce deletes records once. done contains the offsets up to which records were deleted before.
func (a *App) purgeOnce(ctx context.Context, done map[client.Partition]int64) {
	before := make(map[client.Partition]int64)
	for _, w := range a.workers {
		for p, offset := range w.takePurgeable() {
			if offset > done[p] {
				before[p], done[p] = offset, offset
			}
		}
	}
	if err := a.client.DeleteRecords(ctx, before); err != nil && ctx.Err() == nil {
		a.log.Debug().Err(err).Msg("deleting old records of internal topics failed; trying again later")
	}
}
