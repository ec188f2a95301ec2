package startup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/topics"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// A keyed operator relies on producers to send all of a key's records to one partition, and to the same partition in
// every input. Otherwise a count is split across two tasks, or a join misses its matches. So before an app first
// reads an input, it samples the keys, and refuses to start if they are misplaced. At that point, adding a
// Repartition is enough to fix it.
//
// The sample only saves the user a deploy that would stop at once. A running app and a rebuild check
// every record, see package placement.

// sampleTimeout limits how long the check of the keys can delay a start.
const sampleTimeout = 15 * time.Second

// misplacedKeys checks the inputs that the app is about to read or to join for the first time, and reports those whose keys are
// in the wrong partitions. If the deploy has a rebuild, its inputs are checked too, from their beginning.
func (c *Checker) misplacedKeys(ctx context.Context, commits deploy.Commits, compared *deploy.Comparison) []deploy.Difference {
	rebuild := compared.Rebuild
	if c.Follower != nil { // the app has checked its rebuild's inputs
		return nil
	}
	found := slices.Concat(c.misplacedKeysOf(ctx, c.Topics.Plan(), commits, nil), c.mismatchedNewJoins(ctx, compared.Running))
	if rebuild != nil {
		found = append(found, c.misplacedKeysOf(ctx, c.Topics.Plan().ForRebuild(rebuild.Scope()), nil, rebuild.Retraced)...)
	}
	isNamed := map[string]bool{}
	return slices.DeleteFunc(found, func(d deploy.Difference) bool {
		isRepeated := isNamed[d.Operator]
		isNamed[d.Operator] = true
		return isRepeated
	})
}

// mismatchedNewJoins checks the topics that a deploy brings together, although the app has read them before. Each of them is
// consistent in itself, so the running app wouldn't notice that a table's existing rows are in other partitions than their lookups.
func (c *Checker) mismatchedNewJoins(ctx context.Context, running *manifest.Manifest) (found []deploy.Difference) {
	if !running.IsRecorded() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	p := c.Topics.Plan()
	for i := range p.SubTopologies {
		for _, group := range keys.SourceGroups(&p.SubTopologies[i]) {
			readsAll := func(store manifest.Store) bool {
				return !slices.ContainsFunc(group, func(s plan.Source) bool { return !slices.Contains(store.Sources, s.FullName(c.App)) })
			}
			if len(group) < 2 || slices.ContainsFunc(running.Stores, readsAll) {
				continue
			}
			partitioners := map[string]record.Partitioner{}
			for _, s := range group {
				if s.Internal {
					partitioners[s.FullName(c.App)] = record.KafkaHash
				} else if by, known := c.nextKeys(ctx, s, c.Topics.Layout().Partitions[s.Name], nil).Partitioner(); known {
					partitioners[s.Name] = by
				}
			}
			found = append(found, c.otherPartitioners(group, partitioners)...)
		}
	}
	return found
}

// unhashedKeys returns a refusal for each difference that relies on Kafka's hash in an input whose producers don't use it.
func (c *Checker) unhashedKeys(ctx context.Context, differences []deploy.Difference) (found []deploy.Difference) {
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	for _, d := range differences {
		input, refusal := d.NeedsKafkaHash()
		if input != nil && c.nextKeys(ctx, plan.Source{Topic: plan.Topic{Name: input.Topic}}, input.Partitions, nil).HasMisplaced() {
			found = append(found, refusal)
		}
	}
	return found
}

// misplacedKeysOf checks one plan. The keys of an input in retraced only have to fit its original partition count.
func (c *Checker) misplacedKeysOf(ctx context.Context, p *plan.Physical, commits deploy.Commits, retraced map[string]int32) (found []deploy.Difference) {
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	begins := func(s plan.Source) bool { // count only tasks' commits, because a reset commits offsets too
		return !s.Internal && !slices.ContainsFunc(commits[s.Name], func(commit checkpoint.Commit) bool {
			return commit.Checkpoint.Task.Commits > 0 || commit.Checkpoint.Input.Split.From > 0
		})
	}
	for i := range p.SubTopologies {
		for _, group := range keys.SourceGroups(&p.SubTopologies[i]) {
			if !slices.ContainsFunc(group, begins) {
				continue
			}
			partitioners := map[string]record.Partitioner{}
			for _, s := range group {
				isRescaled := s.ReadsEvents() && c.Lineages.IsRescaledEntity(ctx, s.Name)
				if s.Internal || (isRescaled && s.FollowsLineage()) {
					partitioners[s.FullName(c.App)] = record.KafkaHash
					continue
				}
				next := c.nextKeys(ctx, s, cmp.Or(retraced[s.Name], c.Topics.Layout().Partitions[s.Name]), commits)
				if c.Topics.Plan().FeedOf(s.Name) != nil { // only Leat writes this topic, so one misplaced key proves that partitions were added
					isRescaled = next.MayBeResized()
				}
				switch by, known := next.Partitioner(); {
				case begins(s) && (isRescaled || next.IsResized()):
					found = append(found, resizedInput(s))
				case known:
					partitioners[s.Name] = by
				case begins(s) && next.IsOftenMisplaced(): // whatever the cause, these keys won't meet those that Kafka's hash has placed
					partitioners[s.Name] = record.OtherHash
				}
			}
			found = append(found, c.otherPartitioners(group, partitioners)...)
		}
	}
	return found
}

// nextKeys returns a sample of the keys that a source would read next.
func (c *Checker) nextKeys(ctx context.Context, s plan.Source, partitions int32, commits deploy.Commits) *keys.Oldest {
	if partitions < 2 || (s.Start == plan.Latest && commits[s.Name] == nil) {
		return keys.NewOldest(partitions)
	}
	if c.Topics.Plan().IsOwnEvents(s.Name) || c.Topics.Plan().FeedOf(s.Name) != nil { // reading a missing topic would wait for it to appear
		if found, err := c.Client.Topics(ctx, s.Name); err == nil && found[s.Name] == nil {
			return keys.NewOldest(partitions)
		}
	}
	committed := func(p client.Partition) int64 { return commits.At(p.Topic, p.Partition).Offset }
	next, err := topics.OldestKeys(ctx, c.Client, s.Name, partitions, committed)
	if err != nil {
		c.Log.Info().Err(err).Str("topic", s.Name).Msg("cannot check whether the keys of the topic are in the right partitions")
	}
	return next
}

// keysMeet is the goal of the choices for misplaced keys.
const keysMeet = "send each key to one task"

func resizedInput(s plan.Source) deploy.Difference {
	what := fmt.Sprintf("topic %s has records from before it got more partitions, so a key's state would be split between two tasks", s.Name)
	edit := deploy.Manual("put a Repartition after this source, or add topology.PartitionedBy(topology.OtherHash) to its From")
	return deploy.Refusal(s.Operator, what, edit.To(keysMeet, deploy.KeepsData))
}

// partitionerNames maps each partitioner to its constant's name in package topology, for error messages.
var partitionerNames = map[record.Partitioner]string{record.SaramaHash: "SaramaHash", record.LibrdkafkaHash: "LibrdkafkaHash", record.OtherHash: "OtherHash"}

// otherPartitioners returns a difference for each source that needs a repartition. Topics that all use the same partitioner are
// fine, whichever it is. But if any two disagree, one of them will be repartitioned by Kafka's hash, so all have to follow that.
// partitioners maps a co-partitioned group's topics to their partitioners, where known.
func (c *Checker) otherPartitioners(group []plan.Source, partitioners map[string]record.Partitioner) (found []deploy.Difference) {
	disagrees := func(a, b record.Partitioner) bool {
		mayBeSame := a != record.KafkaHash && b != record.KafkaHash && slices.Contains([]record.Partitioner{a, b}, record.OtherHash)
		return a != b && !mayBeSame
	}
	// rivalOf returns a topic that is known to disagree with a partitioner, or "".
	rivalOf := func(by record.Partitioner) string {
		for _, s := range group {
			if its, known := partitioners[s.FullName(c.App)]; known && disagrees(by, its) {
				return s.FullName(c.App)
			}
		}
		return ""
	}
	if !slices.ContainsFunc(slices.Collect(maps.Values(partitioners)), func(by record.Partitioner) bool { return rivalOf(by) != "" }) {
		return nil
	}
	for _, s := range group {
		by, known := partitioners[s.Name]
		if s.Internal || !known || by == record.KafkaHash {
			continue
		}
		other := "a repartition"
		if rival := rivalOf(by); rival != "" {
			other = "those of topic " + rival
		}
		what := fmt.Sprintf("the producers of topic %s use another partitioner than %s, so most records with the same key would not meet", s.Name, other)
		edit := deploy.Manual("add topology.PartitionedBy(topology.%s) to this From", partitionerNames[by])
		found = append(found, deploy.Refusal(s.Operator, what, edit.To(keysMeet, deploy.KeepsData)))
	}
	return found
}
