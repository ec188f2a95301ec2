package replica

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/mutant"
)

// Role is the role of this broker for a partition.
//
//	Offline -> Leader | Follower   the partition has a leader and the log is intact
//	Leader <-> Follower            the leadership moves
//	any -> Offline                 no leader, the log is damaged, or the replica is closed
type Role int8

const (
	Offline Role = iota
	Follower
	Leader
)

func (r Role) String() string {
	return [...]string{"offline", "follower", "leader"}[r]
}

// Parked is an append whose producer waits until the high watermark reaches End or, with
// LeaderOnly, until the own log is synced up to End.
type Parked struct {
	End           int64 // exclusive
	LeaderOnly    bool  // acks=1, or acks=0: then only the connection waits
	Sink          partition.AppendSink
	Tag           int
	Deadline      time.Time // zero: no deadline
	BaseOffset    int64
	LogAppendTime int64 // ms, or -1 if the batch keeps its timestamps
}

// Answered is the result of an append. If Err is nil, the records are durable on all in-sync
// replicas, or on this one with LeaderOnly.
type Answered struct {
	Parked
	Err *kerr.Error
}

// Woken is a waiter that must be called. Negative Bytes call Interrupted.
type Woken struct {
	Waiter partition.Waiter
	Bytes  int64
}

// Effects lists what the caller must do after a step of a [Partition]. Steps append to it. The
// caller owns and reuses it.
type Effects struct {
	Answered []Answered
	Woken    []Woken
	// Proposal, if set, must be sent to the controller. Altered handles the answer.
	Proposal *Proposal
}

// Reset empties e for reuse.
func (e *Effects) Reset() {
	clear(e.Answered)
	clear(e.Woken)
	e.Answered = e.Answered[:0]
	e.Woken = e.Woken[:0]
	e.Proposal = nil
}

// pending is one append between the high watermark and the end of the log. Its producer may wait.
// The appends are in the order of End.
type pending struct {
	Parked
	bytes int64
}

// waiting is a registered waiter. Tokens increase. A removed entry has no waiter until the list is
// compacted.
type waiting struct {
	token  uint64
	seen   int64
	waiter partition.Waiter
}

// unknownBytes is the size of records that were appended before this broker led the partition. It
// is large, so that waiters wake too early rather than too late.
const unknownBytes = math.MaxInt32

// Partition is the state machine of a replica. Its methods change the state and append to fx what
// the caller must do. Not safe for concurrent use. Create it with NewPartition.
type Partition struct {
	self           int32
	role           Role
	fault          *kerr.Error // why the replica is offline; nil if the partition has no leader
	leader         int32
	leaderEpoch    int32
	partitionEpoch int32
	replicas       []int32
	isr            []int32
	elr            []int32 // not in sync, but the controller counts on their having all committed records (KIP-966)
	damaged        bool    // the log has lost or changed records; otherwise the disk may only have failed
	minISR         metadata.MinInSync
	factor         int // the replication factor, which excludes replicas that are being added

	// These belong to a leader, see isr.go.
	epochStart int64     // end of the own log when this leader epoch began
	proposal   *Proposal // sent to the controller and not settled
	hold       bool      // the controller refused: no proposal until the next Tick or BrokersJoined
	oneByOne   bool      // the controller refused in this epoch: replicas join one at a time
	brokers    uint64    // number of calls of BrokersJoined
	resigned   uint64    // value of brokers plus one when it gave up its leadership offline, or 0
	lag        time.Duration

	end       int64 // end of the own log, exclusive
	synced    int64 // synced end of the own log, exclusive, at most end
	high      int64 // high watermark; decreases only when the log is truncated
	followers []follower

	readable  int64 // bytes that passed the high watermark since the start
	pending   []pending
	head      int // index of the first used element of pending
	waiters   []waiting
	removed   int // number of removed elements of waiters
	tails     []waiting
	watchers  []partition.Watcher
	lastToken uint64
}

// NewPartition returns the state of an offline replica on broker self. Its log ends at end and
// counts as synced, because recovery has checked it.
func NewPartition(self int32, end int64) *Partition {
	return &Partition{self: self, leader: -1, leaderEpoch: -1, partitionEpoch: -1, lag: DefaultLag, end: end, synced: end}
}

// Role, Leader, LeaderEpoch and PartitionEpoch return the state of the partition. Unknown values
// are -1.
func (p *Partition) Role() Role            { return p.role }
func (p *Partition) Leader() int32         { return p.leader }
func (p *Partition) LeaderEpoch() int32    { return p.leaderEpoch }
func (p *Partition) PartitionEpoch() int32 { return p.partitionEpoch }

// HighWatermark returns the offset below which all records are durable on all in-sync replicas.
func (p *Partition) HighWatermark() int64 { return p.high }

// Position returns the number of bytes that have become readable. A reader gets it before it reads,
// and then waits until it increases.
func (p *Partition) Position() int64 { return p.readable }

// CheckLeader returns the error for client requests, or nil: NOT_LEADER_OR_FOLLOWER,
// KAFKA_STORAGE_ERROR or, if currentEpoch is not -1, FENCED_LEADER_EPOCH and UNKNOWN_LEADER_EPOCH
// (KIP-320).
func (p *Partition) CheckLeader(currentEpoch int32) *kerr.Error {
	switch {
	case p.fault != nil:
		return p.fault
	case currentEpoch >= 0 && currentEpoch < p.leaderEpoch:
		return kerr.FencedLeaderEpoch
	case currentEpoch > p.leaderEpoch:
		return kerr.UnknownLeaderEpoch
	case p.role != Leader:
		return kerr.NotLeaderForPartition
	}
	return nil
}

// CheckReplica is CheckLeader for requests that a follower can also answer (KIP-392).
func (p *Partition) CheckReplica(currentEpoch int32) *kerr.Error {
	if err := p.CheckLeader(currentEpoch); err != nil && (err != kerr.NotLeaderForPartition || p.role != Follower) {
		return err
	}
	return nil
}

// CheckAppend returns the error for an append with the given acks, or nil.
func (p *Partition) CheckAppend(acks int16) *kerr.Error {
	if err := p.CheckLeader(-1); err != nil {
		return err
	}
	if acks == -1 && p.underMin() {
		return kerr.NotEnoughReplicas
	}
	return nil
}

// underMin reports whether too few replicas are in sync to commit records.
func (p *Partition) underMin() bool { return len(p.isr) < p.minISR.Required(p.factor) }

// SetMinISR sets min.insync.replicas.
func (p *Partition) SetMinISR(n metadata.MinInSync) { p.minISR = n }

// Become applies the metadata of the partition. It ignores older metadata. If this broker no longer
// leads, parked appends fail. A new leader epoch interrupts the waiters.
func (p *Partition) Become(meta *metadata.Partition, fx *Effects) {
	if meta.PartitionEpoch < p.partitionEpoch {
		return
	}
	if p.role == Offline && p.fault != nil {
		p.stepAside(meta, fx)
		return
	}
	was := p.role
	wasEpoch := p.leaderEpoch
	if meta.PartitionEpoch > p.partitionEpoch || meta.LeaderEpoch != wasEpoch {
		p.proposal = nil // settled by this metadata, or invalid
	}
	p.leader = meta.Leader
	p.leaderEpoch = meta.LeaderEpoch
	p.partitionEpoch = meta.PartitionEpoch
	p.replicas = append(p.replicas[:0], meta.Replicas...)
	p.factor = meta.OriginalFactor()
	p.isr = append(p.isr[:0], meta.ISR...)
	p.elr = append(append(p.elr[:0], meta.ELR...), meta.LastKnownELR...)
	switch {
	case meta.Leader == p.self:
		p.role = Leader
	case meta.Leader >= 0 && slices.Contains(meta.Replicas, p.self):
		p.role = Follower
	default:
		p.role = Offline
	}
	if was == Leader && p.role != Leader && !mutant.Is(mutant.OldLeaderAcknowledges) {
		p.failParked(kerr.NotLeaderForPartition, fx)
	}
	if was != p.role || wasEpoch != p.leaderEpoch {
		p.interrupt(fx)
	}
	if p.role == Leader {
		p.lead(was != Leader || wasEpoch != p.leaderEpoch, fx)
	}
}

// Fault takes the replica offline because its disk failed (KAFKA_STORAGE_ERROR) or its topic was
// deleted (UNKNOWN_TOPIC_OR_PARTITION). Clients get the error from now on. A leader gives up its
// leadership.
func (p *Partition) Fault(err *kerr.Error, fx *Effects) {
	p.role = Offline
	p.fault = err
	p.proposal = nil
	p.hold = false
	p.failParked(err, fx)
	p.interrupt(fx)
	p.GiveUp(fx)
}

// Damaged is Fault for a log that has lost or changed synced records.
func (p *Partition) Damaged(fx *Effects) {
	p.damaged = true
	p.Fault(kerr.KafkaStorageError, fx)
}

// Appended is called after an append. The log now ends at end. If parked has a sink, it waits for
// the high watermark.
func (p *Partition) Appended(end, bytes int64, parked Parked, fx *Effects) {
	p.end = end
	parked.End = end
	e := pending{Parked: parked, bytes: bytes}
	if err := p.CheckLeader(-1); err != nil {
		p.answer(&e, err, fx) // this broker has lost its leadership or its disk in the meantime
	}
	p.push(e)
	p.advance(fx)
	p.answerSynced(end-1, fx)
	p.wakeTails(fx)
}

// Park adds a producer that waits for records which are already in the log, such as a retried
// batch. It is answered at once if the records are durable.
func (p *Partition) Park(parked Parked, fx *Effects) {
	if parked.End <= p.high || (parked.LeaderOnly && parked.End <= p.synced) {
		fx.Answered = append(fx.Answered, Answered{Parked: parked})
		return
	}
	if err := p.CheckLeader(-1); err != nil {
		fx.Answered = append(fx.Answered, Answered{Parked: parked, Err: err})
		return
	}
	p.pending = slices.Insert(p.pending, p.firstBeyond(parked.End), pending{Parked: parked})
}

// firstBeyond returns the index in pending of the first append that ends beyond an offset.
func (p *Partition) firstBeyond(offset int64) int {
	at, _ := slices.BinarySearchFunc(p.pending[p.head:], offset+1, func(e pending, end int64) int { return cmp.Compare(e.End, end) })
	return p.head + at
}

// Synced is called when the own log is synced up to end. This may be before Appended is called for
// these records.
func (p *Partition) Synced(end int64, fx *Effects) {
	if end > p.synced {
		was := p.synced
		p.synced = end
		p.advance(fx)
		p.answerSynced(was, fx)
	}
}

// answerSynced answers the producers that only wait for the own disk, if their records end beyond
// an offset. The high watermark has moved before that, so with one replica the records are readable
// when the producer gets its answer.
func (p *Partition) answerSynced(beyond int64, fx *Effects) {
	for i := p.firstBeyond(beyond); i < len(p.pending) && p.pending[i].End <= p.synced; i++ {
		if e := &p.pending[i]; e.LeaderOnly {
			p.answer(e, nil, fx)
		}
	}
}

// advance moves the high watermark of a leader to the lowest synced offset of the in-sync replicas.
// It does not move while fewer replicas than min.insync.replicas are in sync (KIP-966), so that
// records below it are on that many disks. Nor does it move before the ISR is confirmed.
func (p *Partition) advance(fx *Effects) {
	if p.role != Leader {
		return
	}
	tooFewInSync := p.underMin() && !mutant.Is(mutant.CommitsBelowMinISR)
	if tooFewInSync || p.unconfirmed() {
		return
	}
	high := min(p.synced, p.end)
	if mutant.Is(mutant.AckBeforeSync) {
		high = p.end
	}
	for i := range p.followers {
		if f := &p.followers[i]; p.maybeInSync(f.id) {
			high = min(high, f.synced)
		}
	}
	p.raise(high, fx)
}

// StoredHigh lets a leader serve the records that it knew to be committed before its restart. If too few replicas are
// in sync, its high watermark would otherwise stay at 0, and the partition would look empty to consumers.
func (p *Partition) StoredHigh(high int64, fx *Effects) {
	if p.role == Leader {
		p.raise(min(high, p.synced, p.end), fx)
	}
}

// raise increases the high watermark and answers the producers that waited for it.
func (p *Partition) raise(high int64, fx *Effects) {
	if high <= p.high {
		return
	}
	p.high = high
	p.changed()
	for p.head < len(p.pending) && p.pending[p.head].End <= high {
		e := &p.pending[p.head]
		p.readable += e.bytes
		if e.Sink != nil {
			fx.Answered = append(fx.Answered, Answered{Parked: e.Parked})
		}
		*e = pending{}
		p.head++
	}
	p.compact()
	p.wake(fx)
}

func (p *Partition) push(e pending) {
	p.compact()
	p.pending = append(p.pending, e)
}

// compact removes the unused front of pending when that is the larger half.
func (p *Partition) compact() {
	if p.head > 0 && p.head*2 >= len(p.pending) {
		n := copy(p.pending, p.pending[p.head:])
		clear(p.pending[n:])
		p.pending = p.pending[:n]
		p.head = 0
	}
}

// wake calls the waiters for which new bytes are readable.
func (p *Partition) wake(fx *Effects) {
	for i := range p.waiters {
		w := &p.waiters[i]
		if bytes := p.readable - w.seen; bytes > 0 && w.waiter != nil {
			w.seen = p.readable
			fx.Woken = append(fx.Woken, Woken{Waiter: w.waiter, Bytes: bytes})
		}
	}
}

// wakeTails calls the followers that wait for the end of the log.
func (p *Partition) wakeTails(fx *Effects) {
	for i := range p.tails {
		if w := &p.tails[i]; p.end > w.seen {
			fx.Woken = append(fx.Woken, Woken{Waiter: w.waiter, Bytes: p.end - w.seen})
			w.seen = p.end
		}
	}
}

func (p *Partition) interrupt(fx *Effects) {
	p.changed()
	for _, list := range [][]waiting{p.waiters, p.tails} {
		for _, w := range list {
			if w.waiter != nil {
				fx.Woken = append(fx.Woken, Woken{Waiter: w.waiter, Bytes: -1})
			}
		}
		clear(list)
	}
	p.waiters = p.waiters[:0]
	p.tails = p.tails[:0]
	p.removed = 0
}

// failParked answers all parked appends with err. Their entries stay, because the records are in
// the log.
func (p *Partition) failParked(err *kerr.Error, fx *Effects) {
	for i := p.head; i < len(p.pending); i++ {
		p.answer(&p.pending[i], err, fx)
	}
}

func (p *Partition) answer(e *pending, err *kerr.Error, fx *Effects) {
	if e.Sink == nil {
		return
	}
	fx.Answered = append(fx.Answered, Answered{Parked: e.Parked, Err: err})
	e.Sink = nil
	e.Deadline = time.Time{}
}

// Wait registers a waiter for bytes after the position seen, and returns a token for Unwait. If
// there are some, it calls the waiter at once. If epoch is not the current leader epoch, or the
// replica cannot be read, it interrupts the waiter at once and returns 0.
func (p *Partition) Wait(w partition.Waiter, seen int64, epoch int32, fx *Effects) uint64 {
	if p.role == Offline || epoch != p.leaderEpoch {
		fx.Woken = append(fx.Woken, Woken{Waiter: w, Bytes: -1})
		return 0
	}
	if p.readable > seen {
		fx.Woken = append(fx.Woken, Woken{Waiter: w, Bytes: p.readable - seen})
	}
	p.lastToken++
	p.waiters = append(p.waiters, waiting{token: p.lastToken, seen: p.readable, waiter: w})
	return p.lastToken
}

// WaitEnd is Wait for followers, which wait for the end of the leader's log. Readable gets a number
// of offsets instead of bytes.
func (p *Partition) WaitEnd(w partition.Waiter, seen int64, epoch int32, fx *Effects) uint64 {
	if p.role != Leader || epoch != p.leaderEpoch {
		fx.Woken = append(fx.Woken, Woken{Waiter: w, Bytes: -1})
		return 0
	}
	p.lastToken++
	p.tails = append(p.tails, waiting{token: p.lastToken, seen: seen, waiter: w})
	p.wakeTails(fx)
	return p.lastToken
}

// Unwait removes a waiter. It ignores 0 and the tokens of removed waiters.
func (p *Partition) Unwait(token uint64) {
	if i := slices.IndexFunc(p.tails, func(w waiting) bool { return w.token == token }); i >= 0 {
		p.tails = slices.Delete(p.tails, i, i+1)
		return
	}
	i, ok := slices.BinarySearchFunc(p.waiters, token, func(w waiting, t uint64) int { return cmp.Compare(w.token, t) })
	if !ok || p.waiters[i].waiter == nil {
		return
	}
	p.waiters[i].waiter = nil
	p.removed++
	// Compact the list when half of it is removed. So removing a thousand waiters one by one does
	// not move the list a thousand times.
	if p.removed*2 >= len(p.waiters) {
		p.waiters = slices.DeleteFunc(p.waiters, func(w waiting) bool { return w.waiter == nil })
		p.removed = 0
	}
}

// Watch implements [partition.Watched]. A watcher is the only effect that cannot wait until the step has ended.
func (p *Partition) Watch(w partition.Watcher, high int64, epoch int32) {
	if p.role == Offline || high != p.high || epoch != p.leaderEpoch {
		w.Changed()
		return
	}
	p.watchers = append(p.watchers, w)
}

// Unwatch implements [partition.Watched].
func (p *Partition) Unwatch(w partition.Watcher) {
	if i := slices.Index(p.watchers, w); i >= 0 {
		p.watchers = slices.Delete(p.watchers, i, i+1)
	}
}

// changed calls the watchers, and removes them.
func (p *Partition) changed() {
	for _, w := range p.watchers {
		w.Changed()
	}
	clear(p.watchers)
	p.watchers = p.watchers[:0]
}

// Waiters returns the number of registered waiters.
func (p *Partition) Waiters() int { return len(p.waiters) - p.removed + len(p.tails) }

// Expire answers the parked appends whose deadline has passed with REQUEST_TIMED_OUT. Their records
// stay in the log, as in Kafka.
func (p *Partition) Expire(now time.Time, fx *Effects) {
	for i := p.head; i < len(p.pending); i++ {
		if e := &p.pending[i]; !e.Deadline.IsZero() && !e.Deadline.After(now) {
			p.answer(e, kerr.RequestTimedOut, fx)
		}
	}
}

// NextDeadline returns the earliest deadline of a parked append, or zero.
func (p *Partition) NextDeadline() time.Time {
	var next time.Time
	for i := p.head; i < len(p.pending); i++ {
		if d := p.pending[i].Deadline; !d.IsZero() && (next.IsZero() || d.Before(next)) {
			next = d
		}
	}
	return next
}
