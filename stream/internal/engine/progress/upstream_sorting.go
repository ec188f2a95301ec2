package progress

// An upstream app with a disorder bound commits the offset of the oldest record that waits to be sorted. Suppose that the bound is ten
// minutes. The offset then stands still although the app is healthy, and the record leaves in one of three ways:
//
//   - Later records advance the partition's time. With producers that are out of order themselves, that takes up to twenty minutes.
//   - The partition becomes idle, which takes another ten minutes unless the app has chosen a longer idle time.
//   - The record is from a fast clock, and waits for its own time. A reader doesn't wait for that.

// sorting describes the records that an upstream app holds to sort them. It is zero if there are none.
type sorting struct {
	// boundMS is the longest disorder bound among their partitions.
	boundMS int64
	// awaitsIdleness is set if the app has nothing else to do than to wait until those partitions are idle.
	awaitsIdleness bool
}

func sortingIn(s *Snapshot, topics []string) (found sorting) {
	hasOtherWork := false
	for _, topic := range topics {
		for i := range s.Topics[topic] {
			p := &s.Topics[topic][i]
			in := &p.Checkpoint.Input
			if bound := p.sortingBound(); bound > 0 {
				found.boundMS = max(found.boundMS, bound)
				found.awaitsIdleness = found.awaitsIdleness || !in.Unsorted.Idle
			}
			hasUnread := p.HasRecords() && in.ReadUntil() < p.End
			hasOtherWork = hasOtherWork || hasUnread || p.Calling != 0
		}
	}
	found.awaitsIdleness = found.awaitsIdleness && !hasOtherWork
	return found
}

// sortingBound returns the partition's disorder bound if records wait for it, and otherwise 0.
func (p *Partition) sortingBound() int64 {
	in := &p.Checkpoint.Input
	if in.Unsorted == nil || in.ReadUntil() <= p.Committed {
		return 0
	}
	return min(max(in.Unsorted.DisorderMS, in.Unsorted.NextDisorderMS), retiredAfter.Milliseconds())
}

// allowanceMS returns how much longer than its patience a reader waits for the app.
func (s sorting) allowanceMS() int64 { return 3 * s.boundMS }

// excuses reports whether the app isn't to blame if a round doesn't advance.
func (s sorting) excuses(r *round, now int64) bool {
	return s.awaitsIdleness && now-r.first.Began < retiredAfter.Milliseconds()
}

// noteStragglers gives the rounds a snapshot whose input must have released all of their records, except those from a fast clock.
func (s sorting) noteStragglers(rs rounds, snapshot *Snapshot) {
	if s.boundMS == 0 {
		return
	}
	for _, r := range rs {
		if r.afterStragglers == nil && snapshot.Began-r.first.Ended >= 2*s.boundMS+behindAfterMS {
			r.afterStragglers = snapshot
		}
	}
}

// holdsForLater reports whether the records that a partition still holds for the round wait for a later time. A sorter releases all records
// that are due before it reads another one, so it must have read two records beyond the stragglers.
func (r *round) holdsForLater(topic string, partition int, p *Partition) bool {
	if r.afterStragglers == nil || p.sortingBound() == 0 {
		return false
	}
	then := r.afterStragglers.Topics[topic]
	return partition < len(then) && p.Checkpoint.Input.ReadUntil() > then[partition].End+1
}
