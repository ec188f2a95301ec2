package progress

// An upstream app with a disorder bound commits the offset of the oldest record that waits to be sorted. Suppose that the bound is ten
// minutes. The offset then stands still although the app is healthy, and the record leaves in one of three ways:
//
//   - Later records advance the partition's time. With producers that are out of order themselves, that takes up to twenty minutes.
//   - The partition becomes idle, which takes another ten minutes unless the app has chosen a longer idle time.
//   - The record is from a fast clock, and waits for its own time. A reader doesn't wait for that.
//
// If the app re-keys its records before the first ordered operator, they wait in the repartition topic instead of the input topic.

// sorting describes the records that an upstream app holds to sort them. It is zero if there are none.
type sorting struct {
	// boundMS is the longest disorder bound among the app's input partitions.
	boundMS int64
	// awaitsIdleness is set if the app has nothing else to do than to wait until those partitions are idle.
	awaitsIdleness bool
}

func sortingIn(s *Snapshot, topics []string) (found sorting) {
	var holdsRecords, hasOtherWork bool
	for _, topic := range topics {
		for i := range s.Topics[topic] {
			p := &s.Topics[topic][i]
			in := &p.Checkpoint.Input
			if bound := p.disorderMS(); bound > 0 {
				found.boundMS = max(found.boundMS, bound)
				found.awaitsIdleness = found.awaitsIdleness || !in.Unsorted.Idle
			}
			holdsRecords = holdsRecords || in.ReadUntil() > p.Committed
			hasUnread := p.HasRecords() && in.ReadUntil() < p.End
			hasOtherWork = hasOtherWork || hasUnread || p.Calling != 0
		}
	}
	if !holdsRecords {
		return sorting{}
	}
	found.awaitsIdleness = found.awaitsIdleness && !hasOtherWork
	return found
}

// disorderMS returns an input partition's disorder bound, or 0.
func (p *Partition) disorderMS() int64 {
	u := p.Checkpoint.Input.Unsorted
	if u == nil {
		return 0
	}
	return min(max(u.DisorderMS, u.NextDisorderMS), retiredAfter.Milliseconds())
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

// holdsForLater reports whether the records that a partition still holds for the round are from a fast clock.
func (r *round) holdsForLater(topic string, partition int, p *Partition) bool {
	sorter := p.Checkpoint.Input.Sorter
	if r.afterStragglers == nil || sorter == nil {
		return false
	}
	if p.disorderMS() == 0 {
		// The records wait for a watermark, which offsets don't show. But they leave in time order. So once a record from after the
		// round's start has left, those that remain were ahead of the clock.
		hasReadAll := sorter.ReadUntil >= r.targets.Topics[topic][partition].End
		return hasReadAll && sorter.Released != nil && sorter.Released.Turn.Time > r.first.Ended
	}
	// The sorter releases all records that are due before it reads another one. The first record after the stragglers makes the round's
	// records due, and the second one shows that they have left.
	then := r.afterStragglers.Topics[topic]
	return partition < len(then) && sorter.ReadUntil > then[partition].End+1
}
