package replica

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// DefaultLag is Kafka's default of replica.lag.time.max.ms.
const DefaultLag = 30 * time.Second

// follower is what a leader knows of another replica in this leader epoch.
type follower struct {
	id          int32
	brokerEpoch int64 // the broker epoch in its last fetch, or -1
	synced      int64 // offset below which its log is synced; -1 before its first fetch
	start       int64 // its durable log start; negative if unknown
	lacking     int   // consecutive calls of CompareStarts that found its start above the leader's
	lost        bool  // it reported its log as lost
	refused     bool  // the controller refused it since the last Tick or BrokersJoined

	caughtUp time.Time // when it last had all records
	fetched  time.Time // time of its last fetch
	endThen  int64     // the leader's log end offset at the follower's last fetch

	copied time.Time // when it last made progress recopying the log, or zero; see recopy.go

	catchUp catchUp
}

// Member is a proposed in-sync replica.
type Member struct {
	ID          int32
	BrokerEpoch int64 // -1 for the leader itself
}

// Proposal is an ISR that a leader asks the controller to commit (KIP-497). A partition has at most one in flight.
// Until the outcome is known, the high watermark waits for the members of both the current and the proposed ISR.
type Proposal struct {
	ISR            []Member
	LeaderEpoch    int32
	PartitionEpoch int32 // the partition epoch that the proposal is based on

	brokers uint64 // Partition.brokers at proposal time, to detect brokers that became active since
}

// Alteration is the controller's answer to a [Proposal].
type Alteration struct {
	Err            *kerr.Error // nil if ISR was committed
	LeaderEpoch    int32
	PartitionEpoch int32
	ISR            []int32
}

// SetLag sets replica.lag.time.max.ms: how long an in-sync replica may be behind.
func (p *Partition) SetLag(d time.Duration) { p.lag = d }

// EpochStart returns the end of the log when the leader's epoch began. Everything that earlier
// leaders committed is below it.
func (p *Partition) EpochStart() int64 { return p.epochStart }

// lead initializes the state of a leader and advances the high watermark.
func (p *Partition) lead(newEpoch bool, fx *Effects) {
	known := p.followers
	p.followers = nil
	for _, id := range p.replicas {
		if id == p.self {
			continue
		}
		f := follower{id: id, brokerEpoch: -1, synced: -1, start: -1}
		if i := slices.IndexFunc(known, func(k follower) bool { return k.id == id }); i >= 0 && !newEpoch {
			f = known[i]
		}
		p.followers = append(p.followers, f)
	}
	if newEpoch {
		p.epochStart = p.end
		p.backingOff = false
		p.oneByOne = false
	}
	if len(p.pending) == p.head && p.high < p.end {
		p.pending = append(p.pending, pending{Parked: Parked{End: p.end}, bytes: unknownBytes})
	}
	p.settled(fx)
	p.Confirm(fx)
}

// unconfirmed reports whether the leader must confirm its ISR before committing more records. That is the case if the
// ISR is large enough, but the controller still considers other replicas eligible to lead.
func (p *Partition) unconfirmed() bool {
	return len(p.elr) > 0 && !p.underMin()
}

// Confirm proposes the current ISR unchanged, if the leader has to confirm it before committing records.
func (p *Partition) Confirm(fx *Effects) {
	if p.role != Leader || p.proposal != nil || !p.unconfirmed() {
		return
	}
	p.proposeISR(members(p.isr), fx)
}

// members converts broker IDs to proposal members that match any broker epoch.
func members(ids []int32) []Member {
	var isr []Member
	for _, id := range ids {
		isr = append(isr, Member{ID: id, BrokerEpoch: -1})
	}
	return isr
}

func (p *Partition) proposeISR(isr []Member, fx *Effects) {
	p.proposal = &Proposal{ISR: isr, LeaderEpoch: p.leaderEpoch, PartitionEpoch: p.partitionEpoch, brokers: p.brokers}
	fx.Proposal = p.proposal
}

// settled reacts to an ISR change. It advances the high watermark if possible, and fails parked acks=all appends if
// the ISR has become too small.
func (p *Partition) settled(fx *Effects) {
	p.advance(fx)
	if !p.underMin() {
		return
	}
	for i := p.head; i < len(p.pending); i++ {
		if e := &p.pending[i]; !e.LeaderOnly {
			p.answer(e, kerr.NotEnoughReplicasAfterAppend, fx)
		}
	}
}

// maybeInSync reports whether a replica is in the committed or in the proposed ISR.
func (p *Partition) maybeInSync(id int32) bool {
	return slices.Contains(p.isr, id) ||
		(p.proposal != nil && slices.ContainsFunc(p.proposal.ISR, func(m Member) bool { return m.ID == id }))
}

// countsOn reports whether the controller may elect a replica because it has all committed records. Such a replica must
// never be told to empty its log.
func (p *Partition) countsOn(id int32) bool { return p.maybeInSync(id) || slices.Contains(p.elr, id) }

// FollowerFetched records that a follower's log matches the leader's, begins at start and is synced up to offset. A
// negative offset means that the follower has lost its log. Fetches from brokers that aren't replicas, or with a stale
// broker epoch, are ignored.
func (p *Partition) FollowerFetched(id int32, brokerEpoch, start, offset int64, now time.Time, fx *Effects) {
	i := slices.IndexFunc(p.followers, func(f follower) bool { return f.id == id })
	if p.role != Leader || i < 0 || brokerEpoch < p.followers[i].brokerEpoch {
		return
	}
	f := &p.followers[i]
	if brokerEpoch > f.brokerEpoch {
		*f = follower{id: id, brokerEpoch: brokerEpoch, synced: -1, caughtUp: f.caughtUp}
	}
	f.lost = offset < 0
	switch {
	case offset >= p.end:
		f.caughtUp = now
	case f.fetched.IsZero() || f.lost:
	case offset >= f.endThen && f.fetched.After(f.caughtUp):
		f.caughtUp = f.fetched
	}
	p.noteCopied(f, offset, now)
	f.start = start
	f.synced = offset
	f.fetched = now
	f.endThen = p.end
	p.advance(fx)
	in := slices.Contains(p.isr, id)
	mustLeave := in && f.lost
	mayJoin := !in && !f.lost && p.eligible(f.synced)
	if mustLeave || mayJoin {
		p.propose(now, fx)
	}
}

// Near picks the broker in ids that a consumer at offset should read from: the in-sync follower with the highest
// synced offset. It returns 0 if none of them has reached offset, or if this broker isn't the leader.
func (p *Partition) Near(ids []int32, offset int64) int32 {
	best := -1
	for i := range p.followers {
		f := &p.followers[i]
		canServe := slices.Contains(ids, f.id) && slices.Contains(p.isr, f.id) && f.synced >= offset
		if canServe && (best < 0 || f.synced > p.followers[best].synced) {
			best = i
		}
	}
	if p.role != Leader || best < 0 {
		return 0
	}
	return p.followers[best].id
}

// eligible reports whether a follower with the given synced offset has all committed records. It must have reached
// both the high watermark and the start of the current leader epoch.
func (p *Partition) eligible(synced int64) bool {
	return synced >= p.high && synced >= p.epochStart
}

// upToDate reports whether a follower has confirmed every record and every deletion.
func (p *Partition) upToDate(f *follower) bool { return f.synced == p.end && f.start >= p.start }

// canJoin reports whether a follower outside the ISR should be proposed for it.
//
// While too few replicas are in sync, the high watermark stands still, so a dead follower stays eligible.
// Unless we required a recent fetch, each Tick would add that follower and the next would remove it.
func (p *Partition) canJoin(f *follower, now time.Time) bool {
	if f.synced < 0 || f.brokerEpoch < 0 || f.refused {
		return false
	}
	if f.start < p.start {
		return false // it may still have deleted records
	}
	if f.start > p.start && !p.countsOn(f.id) {
		return false // it may have to copy the log again
	}
	following := f.synced == p.end || now.Sub(f.fetched) <= p.lag
	return following && p.eligible(f.synced)
}

// Tick proposes to remove the followers that have been behind for longer than
// replica.lag.time.max.ms. Call it several times in that period.
func (p *Partition) Tick(now time.Time, fx *Effects) {
	if p.role != Leader {
		return
	}
	p.retry()
	for i := range p.followers {
		// A follower that is up to date is in sync even if it isn't fetching. If the log changes, its lag is measured from
		// caughtUp.
		if f := &p.followers[i]; p.upToDate(f) || f.caughtUp.IsZero() {
			f.caughtUp = now
		}
	}
	p.propose(now, fx)
}

// BrokersJoined is called when brokers have become active. Followers that were fenced can join the
// ISR now, even if they have nothing to fetch.
func (p *Partition) BrokersJoined(now time.Time, fx *Effects) {
	p.brokers++
	p.retry()
	if p.fault != nil {
		p.GiveUp(fx) // another broker may be able to lead now
		return
	}
	p.propose(now, fx)
}

// propose works out which replicas belong in the ISR, and proposes the change unless a proposal is already in flight.
func (p *Partition) propose(now time.Time, fx *Effects) {
	if p.proposal != nil || p.backingOff || p.role != Leader {
		return
	}
	isr := []Member{{ID: p.self, BrokerEpoch: -1}}
	changed, joins := false, false
	for i := range p.followers {
		f := &p.followers[i]
		was := slices.Contains(p.isr, f.id)
		is := p.canJoin(f, now) && !(p.oneByOne && joins)
		joins = joins || (is && !was)
		if was {
			is = !f.lost && (p.upToDate(f) || now.Sub(f.caughtUp) <= p.lag || f.caughtUp.IsZero())
			canSpare := !changed && len(p.isr) > p.minISR.Required(p.factor)
			if canSpare && p.lacksRecords(f) {
				is = false
			}
		}
		changed = changed || is != was
		if is {
			isr = append(isr, Member{ID: f.id, BrokerEpoch: f.brokerEpoch})
		}
	}
	if joins && p.unproven {
		isr = isr[1:] // the follower may know producers that this log has lost, so they can't both be in sync
	}
	if changed {
		p.proposeISR(isr, fx)
	}
	p.Confirm(fx)
}

// Altered handles the controller's answer to a proposal. It returns true if the outcome is unknown and the proposal
// must be resent.
func (p *Partition) Altered(of *Proposal, a Alteration, now time.Time, fx *Effects) (again bool) {
	if of != p.proposal {
		return false // newer metadata has settled it
	}
	switch a.Err {
	case nil:
		if a.LeaderEpoch != p.leaderEpoch || a.PartitionEpoch < p.partitionEpoch {
			return false // newer metadata will arrive
		}
		p.proposal = nil
		p.partitionEpoch = a.PartitionEpoch
		p.isr = append(p.isr[:0], a.ISR...)
		if !p.underMin() {
			p.elr = p.elr[:0]
		}
		p.settled(fx)
		if p.oneByOne {
			p.propose(now, fx)
		}
	case kerr.IneligibleReplica, kerr.OperationNotAttempted:
		if of.brokers != p.brokers {
			of.brokers = p.brokers
			return true // a broker has become active since the proposal, so a retry may succeed
		}
		p.proposal = nil
		p.refused(of)
		p.advance(fx)
		p.propose(now, fx)
	case kerr.FencedLeaderEpoch, kerr.InvalidUpdateVersion, kerr.InvalidRequest, kerr.NewLeaderElected,
		kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.NotLeaderForPartition:
		// The controller has newer metadata. An earlier attempt may have been committed, so keep the proposal pending until
		// that metadata arrives.
	default:
		return true
	}
	return false
}

// refused handles a proposal that the controller rejected because of an ineligible replica. The error doesn't say
// which one, so from now on replicas are added one at a time, and a fenced replica can't keep the others out. A
// replica that is rejected on its own isn't proposed again until the next Tick or BrokersJoined.
func (p *Partition) refused(of *Proposal) {
	var joined []*follower
	for i := range p.followers {
		f := &p.followers[i]
		switch n := slices.IndexFunc(of.ISR, func(m Member) bool { return m.ID == f.id }); {
		case n < 0:
		case of.ISR[n].BrokerEpoch >= 0 && of.ISR[n].BrokerEpoch < f.brokerEpoch:
			return // it has registered again since the proposal, which explains the refusal
		case !slices.Contains(p.isr, f.id):
			joined = append(joined, f)
		}
	}
	switch len(joined) {
	case 0:
		p.backingOff = true
	case 1:
		joined[0].refused = true
	}
	p.oneByOne = true
}

// retry allows rejected proposals to be made again.
func (p *Partition) retry() {
	p.backingOff = false
	for i := range p.followers {
		p.followers[i].refused = false
	}
}

// FollowerAppended records that fetched records were appended. end is the new log end offset.
func (p *Partition) FollowerAppended(end, bytes int64) {
	p.end = end
	p.push(pending{Parked: Parked{End: end}, bytes: bytes})
}

// Truncated records that the log was truncated to end. The remaining log is fully synced.
func (p *Partition) Truncated(end int64, fx *Effects) {
	p.end = end
	p.synced = end
	p.high = min(p.high, end)
	p.changed()
	for n := len(p.pending); n > p.head && p.pending[n-1].End > end; n-- {
		p.answer(&p.pending[n-1], kerr.NotLeaderForPartition, fx)
		p.pending[n-1] = pending{}
		p.pending = p.pending[:n-1]
	}
	if p.high < end && len(p.pending) == p.head {
		p.push(pending{Parked: Parked{End: end}, bytes: unknownBytes})
	}
	p.compact()
}

// LeaderHigh adopts the leader's high watermark, capped at the end of the local log.
func (p *Partition) LeaderHigh(high int64, fx *Effects) {
	if p.role == Follower {
		p.raise(min(high, p.end), fx)
	}
}

// Recovered clears a replica's fault after its log has been emptied and reset to offset end. The next call to Become
// determines its role.
func (p *Partition) Recovered(end int64, fx *Effects) {
	p.fault = nil
	p.damaged = false
	p.partitionEpoch = -1
	p.leaderEpoch = -1
	p.Truncated(end, fx)
}
