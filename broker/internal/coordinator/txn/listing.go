package txn

import (
	"maps"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// This file decides which partitions are listed in an open transaction's record.
//
// A partition must be listed before it accepts a batch, and every record repeats the whole list. With an exact list,
// each new partition would cost a round of replication, and 1,000 partitions joining one by one would write half a
// million entries. But listing too many partitions is safe, because a marker has no effect on a partition that the
// transaction didn't write to. So the record also lists partitions that are likely to join:
//
//   - The partitions of the producer's recent transactions. A stream processor writes to the same partitions over and
//     over, so it needs just one record to begin a transaction, and no extra record for its offsets.
//   - All of a topic's partitions, once that is the cheaper option. This happens when an unlisted partition joins,
//     and the transaction has already written as many list entries as the topic has partitions. The bytes written
//     then grow with partitions times topics, instead of partitions squared.
//
// A listed partition can join without a write. The coordinator tracks such joins in memory, and the Prepare record
// lists only the partitions that really joined. A coordinator that takes over an open transaction lacks this
// information, so it writes markers to every listed partition.
//
// The new coordinator also writes a record before it lets any partition join. The previous coordinator may not know
// that it has been replaced, and may append a Prepare record that omits the partition. If the new coordinator had
// written nothing, the previous coordinator's log would be the longest after a crash, and the transaction would
// commit without the partition.
//
// Extra partitions are only listed in protocol V2. V1 keeps the epoch across transactions, so after a takeover a
// listed partition would accept a late batch from the previous transaction.
const (
	// usualTime is how long partitions from earlier transactions stay listed. The limit frees the memory of idle
	// producers, and keeps a new coordinator from waiting on a partition that the producer stopped using long ago.
	usualTime = time.Minute
	// usualSpare bounds the list that is carried over to the next transaction. If the last transaction used n partitions,
	// the list holds at most 2*n + usualSpare.
	usualSpare = 64
	// maxListedAhead is the record size at which we stop listing extra partitions, so that the record still fits in a
	// batch.
	maxListedAhead = 256 << 10
)

type partitionSet = map[metadata.TopicPartition]struct{}

// listing is the in-memory state used to choose which partitions a transaction's record lists. It is not durable.
type listing struct {
	// joined is the set of partitions that have joined the open transaction. If it is nil, any listed partition may have
	// joined.
	joined partitionSet
	// entries is the total number of partition entries written for the open transaction.
	entries int
	// usual is the set of partitions that the next transaction will list up front. It expires at usualUntil.
	usual      partitionSet
	usualUntil time.Time
}

// knowsMembers reports whether this coordinator is tracking which partitions have joined the open transaction.
func (t *transaction) knowsMembers() bool { return t.joined != nil }

// members returns the partitions that need a marker. The caller must not change the result.
func (t *transaction) members() partitionSet {
	if !t.knowsMembers() {
		return t.partitions
	}
	members := maps.Clone(t.joined)
	// Drop partitions that joined but aren't in the stored record. That happens if the record that added them was too
	// large to write.
	maps.DeleteFunc(members, func(p metadata.TopicPartition, _ struct{}) bool { return !t.lists(p) })
	return members
}

// lists reports whether a transaction is open and its record lists p.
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
	case t.joined == nil:
		t.joined = maps.Clone(t.partitions)
	}
	unlisted = partitionSet{}
	for p := range metadata.Flatten(r.Topics) {
		if !t.lists(p) {
			unlisted[p] = struct{}{}
		}
		t.joined[p] = struct{}{}
	}
	return unlisted
}

// listAhead returns the partition list for the transaction's next record. It extends the current list with the
// partitions that have just joined, and with partitions that are likely to join.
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

// keepUsual chooses the partitions that the next transaction will list up front. members is the set of partitions
// that the current transaction used.
func (t *transaction) keepUsual(members partitionSet, now time.Time) {
	if now.Before(t.usualUntil) && len(t.partitions) <= 2*len(members)+usualSpare {
		t.usual = t.partitions
		return
	}
	t.usual = members
	t.usualUntil = now.Add(usualTime)
}
