package rescale

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// rows determines which key owns each record in a changelog.
type rows struct {
	store   string
	kind    state.Kind
	routing plan.Routing
	key     []byte
}

func (r *rescale) rowsOf(s *store) *rows {
	for i := range r.Plan.SubTopologies {
		for _, spec := range r.Plan.SubTopologies[i].Stores {
			if plan.ChangelogTopic(r.ID, spec) == s.Topic {
				return &rows{store: spec.Name, kind: spec.Kind, routing: r.Plan.SubTopologies[i].RoutingOf(spec), key: []byte{}}
			}
		}
	}
	panic("rescale: checkPlan has accepted a plan without changelog " + s.Topic)
}

// ownerOf returns the owner of a record, which is valid until the next call.
func (s *rows) ownerOf(p client.Partition, record *plan.Record) (owner plan.Owner, err error) {
	var ok bool
	s.key, ok = statekey.StoreKey(s.key[:0], s.kind, record.Key)
	switch {
	case s.routing.IfWaiting: // the store will have no waiting record left, and any other row stays where it is
	case s.routing.Owner == nil:
		err = fmt.Errorf("it cannot be redistributed, because %s", s.routing.Refusal) // the program has changed since the check
	case !ok:
		err = plan.ErrRowLayout
	default:
		owner, err = s.routing.Owner(s.key, record.Value)
	}
	if err != nil {
		return owner, fmt.Errorf("the record at %s@%d: %w", p, record.Offset, err)
	}
	return owner, nil
}

// eachRow calls each for every record in the changelog's original partitions.
func (r *rescale) eachRow(ctx context.Context, s *store, each func(parent int32, record *plan.Record, owner plan.Owner) error) error {
	rows := r.rowsOf(s)
	if rows.routing.IfWaiting {
		return nil // checkInFlight has verified that no records are waiting in the store
	}
	for _, p := range client.PartitionRange(s.Topic, 0, s.From) {
		err := r.eachRecord(ctx, p, 0, client.LatestOffset, func(record *plan.Record) error {
			owner, err := rows.ownerOf(p, record)
			if err != nil {
				return err
			}
			return each(p.Partition, record, owner)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// copyRows copies the records of each parent to the new partitions of its family.
//
// After a long interruption, compaction may have removed the tombstone for a row that was already copied. So the earlier
// copies are deleted once they have used up half of the tombstone retention, which leaves the other half for finishing.
func (r *rescale) copyRows(ctx context.Context, s *store) error {
	retention, err := plantopic.ReadTombstoneRetention(ctx, r.Client, s.Topic)
	if err != nil {
		return err
	}
	if now := r.Now(); retention.MayHaveExpired(2 * now.Sub(time.UnixMilli(r.work.Since))) {
		if err := r.deleteCopies(ctx, s); err != nil {
			return err
		}
		r.work.Since = now.UnixMilli()
	}
	return r.eachRow(ctx, s, func(parent int32, record *plan.Record, owner plan.Owner) error {
		switch heir := r.heir(s.From, parent, owner.Key); {
		case owner.All:
			return r.out.Write(ctx, s.Topic, record, record.Value, r.family(s.From, parent)[1:]...)
		case heir != parent:
			return r.out.Write(ctx, s.Topic, record, record.Value, heir)
		}
		return nil
	})
}

// deleteCopies writes a tombstone for each row of the new partitions.
func (r *rescale) deleteCopies(ctx context.Context, s *store) error {
	for _, p := range client.PartitionRange(s.Topic, s.From, r.work.To) {
		err := r.eachRecord(ctx, p, 0, client.LatestOffset, func(record *plan.Record) error {
			if record.Value == nil {
				return nil
			}
			return r.out.Write(ctx, s.Topic, record, nil, p.Partition)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// deleteMoved writes a tombstone for each row that another task has taken over, in the row's old changelog partition.
func (r *rescale) deleteMoved(ctx context.Context, s *store) error {
	return r.eachRow(ctx, s, func(parent int32, record *plan.Record, owner plan.Owner) error {
		if record.Value == nil || r.heir(s.From, parent, owner.Key) == parent {
			return nil
		}
		return r.out.Write(ctx, s.Topic, record, nil, parent)
	})
}
