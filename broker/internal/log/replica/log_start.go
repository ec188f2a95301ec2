package replica

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/partition"
)

// The start of the log is replicated much like its end.
//
// The leader moves its start, for DeleteRecords or for retention, and wakes the followers' fetches. Each follower
// stores the new start durably, and confirms it with its next fetch. A deletion is acknowledged under the same
// conditions as a record: when the ISR is confirmed and large enough, and all of its members have confirmed the start.
// A follower can't join the ISR before it has done so too. So every replica that the controller counts on has
// deleted the records.
//
// A follower's start can be above the leader's. The previous leader may have failed in the middle of a deletion, or
// the follower has run its own retention: on a full disk, or as a deposed leader that was cut off. Its
// clock or its retention.ms may have been wrong, so the leader doesn't delete records because a follower has. It only
// checks whether they have expired by its own retention. If they haven't, the follower lacks records. It leaves the ISR
// as soon as the ISR can spare it, and copies the log again. It does that once per leader epoch (see recopy.go), so a
// follower that keeps deleting too much stays out of the ISR.
//
// If min.insync.replicas requires every replica, the ISR can never spare that follower. Emptying its log would stop all
// writes, and leave fewer copies than required. Its start would also become the partition's whenever it was elected. So
// in that case alone, the leader adopts the follower's start. This usually completes an interrupted deletion.
//
// After all in-sync replicas have crashed, the controller may elect a replica that has missed a deletion. It makes that
// replica catch up first; see [Manager.InheritStart].

// lackingChecks is the number of calls of CompareStarts after which a follower with a higher start must copy the log
// again. The delay lets a client retry the deletion that the previous leader didn't finish.
const lackingChecks = 2

// Deletion is a DeleteRecords request that waits for the followers.
type Deletion struct {
	Offset   int64
	Deadline time.Time
	Done     partition.Deleted

	// The outcome, in [Effects].
	LowWatermark int64
	Err          *kerr.Error
}

// Started records that the records below start have been durably deleted from the local log.
func (p *Partition) Started(start int64, fx *Effects) {
	if start > p.start {
		p.wakeFollowers(fx)
	}
	p.start = start
	p.StoredHigh(start, fx) // only committed records are ever deleted
}

// wakeFollowers completes the followers' waiting fetches.
func (p *Partition) wakeFollowers(fx *Effects) {
	for _, w := range p.tails {
		fx.Woken = append(fx.Woken, Woken{Waiter: w.waiter})
	}
}

// ParkDeletion makes a deletion wait until the followers have confirmed it. Call Started first.
func (p *Partition) ParkDeletion(d Deletion, fx *Effects) {
	p.deletions = append(p.deletions, d)
	if err := p.CheckLeader(-1); err != nil {
		p.failParked(err, fx)
	}
	p.advance(fx)
}

// lowWatermark returns the lowest start among the replicas that may be in sync. It is negative if one is unknown.
func (p *Partition) lowWatermark() int64 {
	low := p.start
	for i := range p.followers {
		if f := &p.followers[i]; p.maybeInSync(f.id) {
			low = min(low, f.start)
		}
	}
	return low
}

// answerDeletions answers the parked deletions for which due returns true.
func (p *Partition) answerDeletions(err *kerr.Error, fx *Effects, due func(Deletion) bool) {
	p.deletions = slices.DeleteFunc(p.deletions, func(d Deletion) bool {
		if !due(d) {
			return false
		}
		d.LowWatermark = -1
		if err == nil {
			d.LowWatermark = p.lowWatermark()
		}
		d.Err = err
		fx.Deleted = append(fx.Deleted, d)
		return true
	})
}

// HighestStart returns the highest start among a leader's log and its followers' logs.
func (p *Partition) HighestStart() int64 {
	highest := p.start
	for i := range p.followers {
		highest = max(highest, p.followers[i].start)
	}
	return highest
}

// needsAll reports whether all replicas are in sync, and min.insync.replicas requires all of them.
func (p *Partition) needsAll() bool {
	return len(p.isr) == len(p.replicas) && len(p.isr) <= p.minISR.Required(p.factor)
}

// CompareStarts returns the followers that are newly found to lack records. Call it before each Tick.
func (p *Partition) CompareStarts(fx *Effects) (found []int32) {
	for i := range p.followers {
		f := &p.followers[i]
		if p.role != Leader || f.start <= p.start {
			f.lacking = 0
			continue
		}
		f.lacking++
		if f.lacking == lackingChecks {
			found = append(found, f.id)
		}
		p.wakeFollowers(fx) // an idle follower wouldn't learn that it must copy the log
	}
	return found
}

// lacksRecords reports whether a follower has deleted records that the leader keeps.
func (p *Partition) lacksRecords(f *follower) bool {
	return f.start > p.start && f.lacking >= lackingChecks
}

// LacksFront reports whether a follower must recopy the log, because it has deleted records that the leader keeps.
func (p *Partition) LacksFront(id int32) bool {
	return !p.countsOn(id) && slices.ContainsFunc(p.followers, func(f follower) bool { return f.id == id && p.lacksRecords(&f) })
}

// compareStarts handles the followers whose start is above this leader's.
func (r *Replica) compareStarts(now time.Time) error {
	r.mu.Lock()
	limit := min(r.core.HighestStart(), r.core.HighWatermark())
	isLeader := r.core.Role() == Leader
	mustAdopt := r.core.needsAll()
	r.mu.Unlock()
	if isLeader && limit > r.log.StartOffset() {
		err := r.log.ExpireBefore(now, limit)
		if err == nil && mustAdopt && limit > r.log.StartOffset() {
			r.manager.logger.Warn().Str("topic", r.name).Int32("partition", r.partition).Int64("log_start", limit).
				Msg("deleting records that a follower has deleted, because min.insync.replicas requires every replica. Unless a client asked for that, check the followers' clocks and retention settings")
			err = r.log.AdvanceStart(limit)
		}
		if err != nil {
			return err
		}
		r.announceStart()
	}
	var found []int32
	r.step(func(p *Partition, fx *Effects) { found = p.CompareStarts(fx) })
	for _, id := range found {
		r.manager.logger.Warn().Str("topic", r.name).Int32("partition", r.partition).Int32("follower", id).
			Msg("a follower has deleted records that the leader keeps, and will copy the log again. If it stays out of sync, correct its clock and its retention settings, and restart it")
	}
	return nil
}

// DeleteBefore implements [partition.Partition].
func (r *Replica) DeleteBefore(offset int64, deadline time.Time, done partition.Deleted) (start int64, moved bool) {
	now := r.coreState(-1, false)
	err := now.err
	switch {
	case err != nil:
	case now.behind && (offset == -1 || offset > now.high):
		err = kerr.LeaderNotAvailable // the previous leader may have committed more than this one knows yet
	case offset < -1 || offset > now.high:
		err = kerr.OffsetOutOfRange
	default:
		if offset == -1 {
			offset = now.high
		}
		moved = offset > r.log.DeletedBelow()
		err = r.advanceStart(offset)
	}
	if err != nil {
		done(-1, err)
		return 0, false
	}
	r.step(func(p *Partition, fx *Effects) {
		p.ParkDeletion(Deletion{Offset: offset, Deadline: deadline, Done: done}, fx)
		r.expireAt(deadline)
	})
	return offset, moved
}

// advanceStart deletes the leader's records below offset, and tells the followers.
func (r *Replica) advanceStart(offset int64) *kerr.Error {
	if err := r.log.AdvanceStart(offset); err != nil {
		return r.readError(err)
	}
	if r.manager.cfg.Directory.Full() {
		r.manager.retainSoon() // to reclaim the deleted part of the first segment
	}
	r.announceStart()
	return nil
}

// announceStart must be called after the start of a leader's log may have moved.
func (r *Replica) announceStart() {
	r.step(func(p *Partition, fx *Effects) { p.Started(r.log.DeletedBelow(), fx) })
}

// mustStartOver reports whether a follower has to empty its log, because the leader epochs that would prove that the
// log matches have been deleted. start is the start of the leader's log.
//
// Suppose that A writes a transactional batch at offset 4 and fails. B commits another record there, and a client
// deletes everything before 5. A's log ends at 5 and seems to match. But A would keep a transaction open that B has
// never seen.
func (r *Replica) mustStartOver(q *partition.ReadRequest, follower int32, start int64) bool {
	endsAtStartInOldEpoch := q.Offset == start && start > 0 && q.LastFetchedEpoch >= 0 && q.LastFetchedEpoch < r.log.EpochAt(start)
	isEmpty := q.LogStart == q.Offset || q.LogStart == partition.LacksProducers
	hasNoEpochToCompare := q.Offset > start && isEmpty && q.LastFetchedEpoch < 0
	if !endsAtStartInOldEpoch && !hasNoEpochToCompare {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// A replica that has all committed records needs no proof. But if it has missed an unclean election, its records may
	// not be the leader's, even though the controller still lists it as eligible.
	missedUncleanElection := r.meta.UncleanEpoch > max(q.LastFetchedEpoch, 0) && !r.core.maybeInSync(follower)
	return !r.core.countsOn(follower) || missedUncleanElection
}
