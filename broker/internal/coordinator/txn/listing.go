package txn

import (
	"maps"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/mutant"
)

// This file decides which partitions the record of an open transaction lists.
//
// A partition must be in that record before it gets a batch, and each record has the whole list. If the list were exact,
// each request with a new partition would wait for a round of replication, and 1,000 partitions that join one by one would
// write half a million entries. But the list only has to include the partitions of the transaction, because a marker
// in any other partition has no effect. So the record also lists partitions that will probably join:
//
//   - Those of the producer's last transactions. A stream processor writes to the same ones again and again. So it needs
//     one record to begin a transaction, and its offsets need none.
//   - All partitions of a topic, if another one joins when the records of this transaction have already had as many
//     entries as the topic has partitions. So the bytes grow with partitions times topics, and not with the square
//     of the partitions.
//
// A listed partition joins without a write. The coordinator notes that in memory, and the Prepare record lists exactly the
// partitions that have joined. A coordinator that takes over an open transaction does not know them. It counts all listed
// ones as joined, and writes markers to all of them.
//
// That coordinator also writes a record before it lets the first partition join. Its predecessor may not know yet that it was
// replaced, and may append a Prepare record without that partition. If the new leader had written nothing, that log would be the longest
// one after a crash, and the transaction would commit without the partition. A committed record of the new leader rules that out.
//
// This applies only to the second protocol. The first one keeps the epoch, so after such a takeover a listed partition
// would accept a late batch of the previous transaction.
const (
	// usualTime is how long the partitions of earlier transactions are listed. Then idle producers need no memory for them,
	// and a takeover does not wait for a partition that the producer has long stopped using.
	usualTime = time.Minute
	// usualSpare is how many partitions can be kept for the next transaction, beyond twice those of the last one.
	usualSpare = 64
	// maxListedAhead is the size from which a record lists only partitions that have joined, so that it fits into a batch.
	maxListedAhead = 256 << 10
)

type partitionSet = map[metadata.TopicPartition]struct{}

// listing is what the coordinator knows about the partitions of a transactional id beyond its record. It is not durable.
type listing struct {
	// joined has the partitions that have joined the open transaction. If it is nil, all listed ones may have.
	joined partitionSet
	// entries counts the partitions in all records of the open transaction.
	entries int
	// usual has the partitions that the next transaction lists from its start, until usualUntil.
	usual      partitionSet
	usualUntil time.Time
}

// knowsMembers reports whether this coordinator has begun to track which partitions join the open transaction.
func (t *transaction) knowsMembers() bool { return t.joined != nil }

// members returns the partitions that need a marker. The caller must not change the result.
func (t *transaction) members() partitionSet {
	if !t.knowsMembers() {
		return t.partitions
	}
	members := maps.Clone(t.joined)
	// A partition is not listed if its record was too large.
	maps.DeleteFunc(members, func(p metadata.TopicPartition, _ struct{}) bool { return !t.lists(p) })
	return members
}

// lists reports whether the record has an open transaction with the partition.
func (t *transaction) lists(p metadata.TopicPartition) bool {
	_, ok := t.partitions[p]
	return ok && t.state == Ongoing
}

// join notes that partitions join the transaction, and returns those that are not listed yet.
func (t *transaction) join(r *Partitions) (unlisted partitionSet) {
	switch {
	case t.state != Ongoing:
		t.joined = partitionSet{}
		t.entries = 0
	case t.joined == nil && mutant.Is(mutant.EarlierJoinsForgotten):
		t.joined = partitionSet{}
	case t.joined == nil:
		t.joined = maps.Clone(t.partitions)
	}
	unlisted = partitionSet{}
	for _, topic := range r.Topics {
		for _, n := range topic.Partitions {
			p := metadata.TopicPartition{Topic: topic.Topic, Partition: n}
			if !t.lists(p) {
				unlisted[p] = struct{}{}
			} else if mutant.Is(mutant.ListedPartitionNotJoined) {
				continue
			}
			t.joined[p] = struct{}{}
		}
	}
	return unlisted
}

// listAhead returns the partitions for the next record of a transaction: the listed ones, the unlisted ones that have just
// joined, and those that will probably join.
func (s *Shard) listAhead(t *transaction, unlisted partitionSet) partitionSet {
	list := maps.Clone(unlisted)
	if t.state != Ongoing {
		maps.Copy(list, t.usual)
		return list
	}
	maps.Copy(list, t.partitions)
	seen := map[string]bool{}
	for p := range unlisted {
		if seen[p.Topic] {
			continue
		}
		seen[p.Topic] = true
		if all := s.cfg.PartitionsOf(p.Topic); int(all) <= t.entries {
			for n := range all {
				list[metadata.TopicPartition{Topic: p.Topic, Partition: n}] = struct{}{}
			}
		}
	}
	return list
}

// keepUsual chooses the partitions that the next transaction lists from its start. members are those of the open one.
func (t *transaction) keepUsual(members partitionSet, now time.Time) {
	if now.Before(t.usualUntil) && len(t.partitions) <= 2*len(members)+usualSpare {
		t.usual = t.partitions
		return
	}
	t.usual = members
	t.usualUntil = now.Add(usualTime)
}
