package replica

import "time"

// blockage is an open transaction that holds back the last stable offset.
type blockage struct {
	offset int64
	since  time.Time // when it was first observed
}

// ObserveStableOffset returns for how long an open transaction has held the last stable offset in place, or 0 if no
// transaction is open. The time counts from the first call that saw the transaction. Record timestamps can't tell the age,
// because producers choose them.
func (r *Replica) ObserveStableOffset() time.Duration {
	if r.log == nil {
		return 0
	}
	offset, open := r.log.FirstUnstableOffset(r.HighWatermark())
	now := r.manager.clock.Now()

	r.mu.Lock()
	defer r.mu.Unlock()
	if !open {
		r.blockage = nil
		return 0
	}
	if r.blockage == nil || r.blockage.offset != offset {
		r.blockage = &blockage{offset: offset, since: now}
	}
	return now.Sub(r.blockage.since)
}
