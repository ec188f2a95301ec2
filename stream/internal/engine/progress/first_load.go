package progress

import "slices"

// Suppose that a new app has been waiting for a minute, so all of its empty partitions are idle. Then someone loads last year's orders,
// and three seconds later last year's payments. If the payments' topic stayed idle, the orders would close a year of windows without
// them. So whenever an input topic receives its first records, the partitions that are still empty start their idle time again. The
// app then behaves as if it had been started at that moment.

// restartEmptyPartitions applies that rule to a new snapshot.
func (t *Tracker) restartEmptyPartitions(s *Snapshot) {
	if !t.noticeFirstRecords(s) {
		return
	}
	for _, partitions := range t.quiet {
		for i := range partitions {
			if partitions[i].end == 0 {
				partitions[i] = quiet{}
			}
		}
	}
}

// noticeFirstRecords updates t.isEmpty, and reports whether an input topic that was empty has records now.
func (t *Tracker) noticeFirstRecords(s *Snapshot) (hasBegun bool) {
	for topic, wasEmpty := range t.isEmpty {
		partitions, isKnown := s.Topics[topic]
		if !isKnown {
			continue
		}
		hasRecords := slices.ContainsFunc(partitions, func(p Partition) bool { return p.End > 0 })
		if hasRecords && wasEmpty {
			hasBegun = true
		}
		t.isEmpty[topic] = wasEmpty && !hasRecords
	}
	return hasBegun
}
