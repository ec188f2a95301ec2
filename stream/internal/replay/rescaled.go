package replay

import (
	"context"
	"errors"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// This file deals with the inputs of an app that was rescaled.

// movedKeys finds input records whose keys a rescale has since moved to another partition. The deployed app moved
// those keys' state too. The replay uses the current partitioning from the start, so it would process a key's old and
// new records in different tasks.
type movedKeys struct {
	// partitions is the input's current partition count. It is 0 if there is nothing to check, because the input wasn't
	// rescaled or its partitioning affects no result.
	partitions int32
	// last is the latest event time of any record with a moved key. It equals earliest if there is none.
	last int64
}

func (r *replay) findMoved(ctx context.Context, in *input) (*movedKeys, error) {
	m := &movedKeys{last: earliest}
	partitionsMatter := in.Keyed || slices.ContainsFunc(r.graph.outputs, in.isCompactedIn)
	if !partitionsMatter || in.FollowsLineage() {
		return m, nil
	}
	committed := r.deployed.committed
	if !r.Diff {
		var err error
		if committed, err = plantopic.ReadOffsets(ctx, r.Client, r.App); err != nil && !errors.Is(err, client.ErrNotAuthorized) {
			return nil, err
		}
	}
	if committed[client.Partition{Topic: in.Name}].Checkpoint.Input.Split.From > 0 {
		m.partitions = r.layout.Partitions[in.Name]
	}
	return m, nil
}

// isCompactedIn reports whether the input's keys pass unchanged into an output that keeps only each key's last
// record. Partitions then matter even without state, because the replay could write a record from the key's previous
// partition last.
func (in *input) isCompactedIn(o *output) bool {
	return o.isCompactedStream() && !o.mixesKeys() && slices.Contains(upstream(o.writers...), in.node)
}

func (m *movedKeys) add(r *plan.Record, partition int32, eventTime int64) {
	if m.partitions > 0 && r.Key != nil && client.PartitionOf(r.Key, m.partitions) != partition {
		m.last = max(m.last, eventTime)
	}
}

// leaveOut excludes results that may depend on moved keys from the comparison. They are counted as cutAtStart.
func (r *replay) leaveOut(in *input, m *movedKeys) {
	switch {
	case m.last == earliest:
	case in.table: // a table row can affect any later result
		in.since = latest
		r.note("Topic %q has rows from before a rescale whose keys now belong to other partitions. Results that depend on it count as cut at the start.", in.Name)
	default:
		in.since = max(in.since, m.last+1)
		r.note("Up to %s, topic %q has records from before a rescale whose keys now belong to other partitions. Results that depend on them count as cut at the start.",
			plan.TimeText(m.last), in.Name)
	}
}

// divideEvents makes the tasks read a rescaled entity's events as an app does, see [checkpoint.Lineage].
func (r *replay) divideEvents(ctx context.Context, in *input) error {
	if !in.FollowsLineage() {
		return nil
	}
	lineage, err := catalog.ReadLineage(ctx, r.Client, in.Name)
	if err != nil {
		return err
	}
	commits := make([]checkpoint.Commit, lineage.Partitions())
	for n := range commits {
		c := r.cuts[client.Partition{Topic: in.Name, Partition: int32(n)}]
		commits[n] = checkpoint.Commit{Offset: c.begin, Checkpoint: checkpoint.Initial()}
		for _, growth := range lineage {
			if n < len(growth.Ends) {
				growth.Ends[n] = min(growth.Ends[n], c.end) // the range can end before the split
			}
		}
	}
	for n := range lineage.Partitions() {
		if lineage.IsKnownTo(commits[n].Checkpoint) {
			continue
		}
		for heir, commit := range lineage.Divide(commits, n) {
			commits[heir] = commit
			r.divided[client.Partition{Topic: in.Name, Partition: heir}] = commit
		}
	}
	return nil
}
