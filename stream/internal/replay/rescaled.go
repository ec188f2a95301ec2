package replay

import (
	"context"
	"errors"
	"slices"

	"github.com/leatlog/leat/internal/engine/catalog"
	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
)

// This file deals with the inputs of an app that was rescaled.

// movedKeys finds the records of an input whose keys have had another partition since a rescale. The deployed app has moved their
// state there. The replay has the present tasks from its start, so it would keep that state apart from the later records of the key.
type movedKeys struct {
	// partitions is 0 if the input was not rescaled, or no result depends on its partitions.
	partitions int32
	// last is the greatest event time of such a record, or earliest.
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

// isCompactedIn reports whether records of the input keep their keys up to an output in which only the last one of each key counts. No operator
// then needs the partitions, but the replay could write the record from a key's former partition last.
func (in *input) isCompactedIn(o *output) bool {
	return o.isCompactedStream() && !o.mixesKeys() && slices.Contains(upstream(o.writers...), in.node)
}

func (m *movedKeys) add(r *plan.Record, partition int32, eventTime int64) {
	if m.partitions > 0 && r.Key != nil && client.PartitionOf(r.Key, m.partitions) != partition {
		m.last = max(m.last, eventTime)
	}
}

// leaveOut makes the results that can depend on moved keys count as cut at the start.
func (r *replay) leaveOut(in *input, m *movedKeys) {
	switch {
	case m.last == earliest:
	case in.table: // a row counts for any later time
		in.since = latest
		r.note("Topic %q has rows from before a rescale in other partitions than their keys have now. Results that depend on it count as cut at the start.", in.Name)
	default:
		in.since = max(in.since, m.last+1)
		r.note("Up to %s, topic %q has records from before a rescale in other partitions than their keys have now. Results that depend on them count as cut at the start.",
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
