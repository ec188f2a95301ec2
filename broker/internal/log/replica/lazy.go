package replica

import (
	"time"

	"github.com/leatlog/leat/broker/internal/log/partition"
)

// lazySyncDelay is how long a lazy append waits in the hope of sharing a sync with another append.
const lazySyncDelay = 50 * time.Millisecond

// AppendLazily appends a batch with acks=all, but leaves the sync to the next append, to [Replica.Hurry] or to a timer.
// As always, the high watermark and the sink wait for the sync.
func (r *Replica) AppendLazily(batch []byte, sink partition.AppendSink) {
	o := r.offer(batch, false, -1, time.Time{}, 0, sink)
	if o.refused != nil {
		r.tell(&o)
		return
	}
	end := r.log.EndOffset()
	r.manager.clock.AfterFunc(lazySyncDelay, func() {
		r.mu.Lock()
		unsynced := r.core.synced < end
		r.mu.Unlock()
		if unsynced {
			r.Hurry()
		}
	})
	r.carryOut(o.fx)
}

// Hurry requests the sync that [Replica.AppendLazily] has put off.
func (r *Replica) Hurry() { r.requestSync() }
