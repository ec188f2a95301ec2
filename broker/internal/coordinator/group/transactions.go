package group

import (
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// transaction holds the offsets of a producer's open transaction. They become valid with the commit
// marker.
type transaction struct {
	epoch   int16
	offsets map[groupPartition]Offset
}

// groupPartition identifies an offset of a group.
type groupPartition struct {
	groupID string
	metadata.TopicPartition
}

var _ coordinator.TransactionalShard = (*Shard)(nil)

// ReplayInTransaction implements coordinator.TransactionalShard for an offset that becomes valid
// when the transaction commits.
func (s *Shard) ReplayInTransaction(r coordinator.Record, producerID int64, epoch int16) error {
	if !IsOffset(r.Key) {
		return fmt.Errorf("%w: a transaction may only have offsets", ErrBadRecord)
	}
	groupID, p, o, err := ReadOffset(r)
	if err != nil {
		return err
	}
	if o == nil {
		return fmt.Errorf("%w: group %q: a transaction cannot remove an offset", ErrBadRecord, groupID)
	}
	t := s.transactions[producerID]
	if t == nil {
		t = &transaction{offsets: map[groupPartition]Offset{}}
		s.transactions[producerID] = t
	}
	t.epoch = epoch
	key := groupPartition{groupID, p}
	g := s.group(groupID)
	if _, again := t.offsets[key]; !again {
		g.unstable[p]++
	}
	g.unstableMetadata = max(g.unstableMetadata, len(o.Metadata))
	s.replayCharge(r)
	s.offsetsReplayed++
	o.order = s.offsetsReplayed
	t.offsets[key] = *o
	return nil
}

// ReplayMarker implements coordinator.TransactionalShard. If two transactions commit an offset for the same
// partition, the offset that is later in the log wins, even if its transaction ended first.
func (s *Shard) ReplayMarker(producerID int64, epoch int16, commit bool) {
	t := s.transactions[producerID]
	if t == nil || t.epoch > epoch {
		return
	}
	delete(s.transactions, producerID)
	for key, o := range t.offsets {
		g := s.group(key.groupID)
		g.stabilize(key.TopicPartition)
		if old, ok := g.offsets[key.TopicPartition]; commit && (!ok || old.order < o.order) {
			g.offsets[key.TopicPartition] = o
		}
		s.forget(g)
	}
}

// stabilize decrements the number of open transactions with a pending offset for p.
func (g *group) stabilize(p metadata.TopicPartition) {
	g.unstable[p]--
	if g.unstable[p] <= 0 {
		delete(g.unstable, p)
	}
}

// dropPending removes the offsets of a partition from all open transactions.
func (s *Shard) dropPending(g *group, p metadata.TopicPartition) {
	if g.unstable[p] == 0 {
		return
	}
	for id, t := range s.transactions {
		delete(t.offsets, groupPartition{g.id, p})
		if len(t.offsets) == 0 {
			delete(s.transactions, id)
		}
	}
	delete(g.unstable, p)
}

// committed returns, in sorted order, the partitions for which the group has a committed offset or a pending
// transactional offset.
func (g *group) committed() []metadata.TopicPartition {
	list := slices.AppendSeq(slices.Collect(maps.Keys(g.offsets)), maps.Keys(g.unstable))
	slices.SortFunc(list, metadata.TopicPartition.Compare)
	return slices.Compact(list)
}
