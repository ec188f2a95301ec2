package replica

import (
	"slices"
	"time"
)

// A follower that has missed a tombstone must copy the log again.
//
// Suppose that all replicas have the record k=1 at offset 5, and follower C stops. A producer deletes
// k with a tombstone at offset 9. The leader compacts its log, which removes k=1 at once and the
// tombstone after delete.retention.ms. When C returns, it fetches from offset 6 and gets no record
// about k. It is soon in sync, and if it is elected, k is back. A missed transaction marker is as bad:
// the transaction stays open, or the producer's next marker commits its aborted records.
//
// So each log stores the offset below which tombstones or markers may be missing
// (storage.Removals). If a follower fetches below that offset, the leader flags its answer as
// incomplete. The follower then empties its log and copies the leader's.
//
// The fetches of that copy are below the offset too, and their answers are flagged too. But a copy
// from the start is correct as long as nothing more is removed while it runs. So the flag comes with
// the leader's count of removals. The follower remembers the count and the leader epoch with which it
// began, and begins again if either changes. It forgets them in a restart, which errs on the safe
// side.
//
// A long copy of a busy log would then never end. So the leader removes no tombstones and markers
// while a follower is making progress with such a copy. Correctness does not depend on this pause.
//
// The alternative is to keep each tombstone until all replicas have it. That saves the copy, but a
// single dead broker would then keep deleted keys on all other disks for an unlimited time.

// copyStart identifies the leader's log at the start of a copy. The zero value means no copy.
type copyStart struct {
	begun       bool
	leaderEpoch int32
	removals    int64
}

// BehindRemovals is called when a follower fetches at an offset after which tombstones or markers may
// be missing. It reports whether the follower needs a copy from the start. One that has all committed
// records does not, because compaction removes no others. It must also keep its log, because it may be
// elected.
func (p *Partition) BehindRemovals(id int32, offset int64, now time.Time) bool {
	if p.maybeInSync(id) || slices.Contains(p.elr, id) || p.eligible(offset) {
		return false
	}
	for i := range p.followers {
		if f := &p.followers[i]; f.id == id && f.copied.IsZero() {
			f.copied = now
		}
	}
	return true
}

// noteCopied follows the progress of a copy. Call it before f.synced becomes offset.
func (p *Partition) noteCopied(f *follower, offset int64, now time.Time) {
	switch {
	case f.copied.IsZero():
	case p.eligible(offset):
		f.copied = time.Time{}
	case f.synced >= 0 && offset > f.synced:
		f.copied = now
	}
}

// BeingCopied reports whether a follower copies this leader's log from its start, and has made
// progress within replica.lag.time.max.ms.
func (p *Partition) BeingCopied(now time.Time) bool {
	return p.role == Leader && slices.ContainsFunc(p.followers, func(f follower) bool {
		return !f.copied.IsZero() && now.Sub(f.copied) <= p.lag
	})
}

func (r *Replica) beingCopied(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.BeingCopied(now)
}

// recopy begins a copy of the leader's log after an incomplete answer. The caller holds appendMu.
func (r *Replica) recopy(epoch int32, a *Followed, fx *Effects) error {
	end, size := r.log.EndOffset(), r.log.Size()
	if err := r.startOver(a.LogStart, end, fx); err != nil {
		return err
	}
	r.copying = copyStart{true, epoch, a.Removals}
	if size > 0 { // otherwise this is a new replica
		r.manager.recopies.Add(1)
		r.manager.logger.Warn().Str("topic", r.name).Int32("partition", r.partition).Int64("log_end", end).Int64("bytes", size).
			Msg("compaction has removed tombstones or markers that this replica may have missed. Copying the log again. A larger delete.retention.ms allows longer absences")
	}
	return nil
}

// Recopies returns how often a replica was emptied because it had missed tombstones or markers.
func (m *Manager) Recopies() int64 { return m.recopies.Load() }
