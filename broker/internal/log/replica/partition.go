package replica

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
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

// Parked is an append that is waiting to be acknowledged. It waits for the high watermark to reach End or, if
// LeaderOnly is set, for the local log to be synced up to End.
type Parked struct {
	End           int64 // exclusive
	LeaderOnly    bool  // acks=1 or acks=0; with acks=0, the connection waits but the producer doesn't
	Sink          partition.AppendSink
	Tag           int
	Deadline      time.Time // zero: no deadline
	BaseOffset    int64
	LogAppendTime int64 // ms, or -1 if the batch keeps its timestamps
}

// Answered is the result of an append. If Err is nil, the records are durable on all in-sync replicas, or just on the
// leader if LeaderOnly is set.
type Answered struct {
	Parked
	Err *kerr.Error
}

// Woken is a waiter to notify: with Interrupted if Bytes is negative, and with Readable otherwise.
type Woken struct {
	Waiter partition.Waiter
	Bytes  int64
}

// Effects lists what the caller must do after a step of a [Partition]. Steps append to it. The
// caller owns and reuses it.
type Effects struct {
	Answered []Answered
	Deleted  []Deletion
	Woken    []Woken
	// Proposal, if set, must be sent to the controller. Altered handles the answer.
	Proposal *Proposal
}

// Reset empties e for reuse.
func (e *Effects) Reset() {
	clear(e.Answered)
	clear(e.Deleted)
	clear(e.Woken)
	e.Answered = e.Answered[:0]
	e.Deleted = e.Deleted[:0]
	e.Woken = e.Woken[:0]
	e.Proposal = nil
}

// pending is an append above the high watermark, whose producer may still be waiting. Pending appends are sorted by
// End.
type pending struct {
	Parked
	bytes int64
}

// waiting is a registered waiter. Lists of them are sorted by token. A removed entry stays in its list, with a nil
// waiter, until the list is compacted.
type waiting struct {
	token  uint64
	seen   int64
	waiter partition.Waiter
}

// unknownBytes stands in for the size of records that were appended before this broker became leader. It is large, so
// that waiters wake too early rather than too late.
const unknownBytes = math.MaxInt32

// Partition is a replica's state machine. Its methods update the state and append any resulting actions to fx, for
// the caller to carry out. It is not safe for concurrent use. Create it with NewPartition.
type Partition struct {
	self           int32
	role           Role
	fault          *kerr.Error // why the replica is offline; nil if it is online or merely leaderless
	leader         int32
	leaderEpoch    int32
	partitionEpoch int32
	replicas       []int32
	isr            []int32
	elr            []int32 // replicas outside the ISR that the controller may still elect (KIP-966)
	damaged        bool    // the fault is lost or corrupt records, and not just a disk error
	minISR         metadata.MinInSync
	factor         int // the replication factor, which excludes replicas that are being added

	// Leader state; see isr.go.
	epochStart int64     // log end offset when this leader epoch began
	proposal   *Proposal // sent to the controller, outcome unknown
	backingOff bool      // the controller refused: no proposal until the next Tick or BrokersJoined
	oneByOne   bool      // the controller refused in this epoch: replicas join one at a time
	brokers    uint64    // counts calls to BrokersJoined; a change means that a refused proposal may now succeed
	resigned   uint64    // brokers+1 when a fault made this replica resign, or 0; it resigns again only after a broker joins
	lag        time.Duration
	unproven   bool // the log may be incomplete, so the first follower that catches up takes over

	// More leader state; see log_start.go.
	start     int64 // start of the local log
	deletions []Deletion

	end       int64 // end of the local log, exclusive
	synced    int64 // synced end of the local log, exclusive, at most end
	high      int64 // high watermark; decreases only when the log is truncated
	followers []follower
	// During a hold, records at or after heldAt are neither acknowledged nor shown to consumers. See hold.go.
	holding bool
	heldAt  int64

	readable  int64 // total bytes that the high watermark has passed; see Position
	pending   []pending
	head      int // index of the first used element of pending
	waiters   []waiting
	removed   int // number of removed elements of waiters
	tails     []waiting
	watchers  []partition.Watcher
	lastToken uint64
}

// NewPartition returns an offline replica for broker self, with the given log end offset. The whole log counts as
// synced, because recovery has checked it.
func NewPartition(self int32, end int64) *Partition {
	return &Partition{self: self, leader: -1, leaderEpoch: -1, partitionEpoch: -1, lag: DefaultLag, end: end, synced: end}
}

// Role, Leader and LeaderEpoch return the state of the partition. Unknown values are -1.
func (p *Partition) Role() Role         { return p.role }
func (p *Partition) Leader() int32      { return p.leader }
func (p *Partition) LeaderEpoch() int32 { return p.leaderEpoch }

// HighWatermark returns the offset below which all records are durable on all in-sync replicas.
func (p *Partition) HighWatermark() int64 { return p.high }

// Position returns the total number of bytes that have become readable. A reader notes the position before reading,
// and can then wait for it to increase.
func (p *Partition) Position() int64 { return p.readable }

// CheckLeader returns nil if this replica can serve a client as leader. Otherwise it returns NOT_LEADER_OR_FOLLOWER
// or the replica's fault. Unless currentEpoch is -1, it can also return FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH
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

// CheckReplica returns nil if this replica can serve a client as either leader or follower (KIP-392).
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
		p.proposal = nil // this metadata has either applied the proposal or made it obsolete
	}
	p.adopt(meta)
	switch {
	case meta.Leader == p.self:
		p.role = Leader
	case meta.Leader >= 0 && slices.Contains(meta.Replicas, p.self):
		p.role = Follower
	default:
		p.role = Offline
	}
	if was == Leader && p.role != Leader {
		p.failParked(kerr.NotLeaderForPartition, fx)
	}
	if was != p.role || wasEpoch != p.leaderEpoch {
		p.interrupt(fx)
	}
	if p.role == Leader {
		p.lead(was != Leader || wasEpoch != p.leaderEpoch, fx)
	}
}

// adopt copies the partition's leader, epochs and replica sets from the metadata.
func (p *Partition) adopt(meta *metadata.Partition) {
	p.leader = meta.Leader
	p.leaderEpoch = meta.LeaderEpoch
	p.partitionEpoch = meta.PartitionEpoch
	p.replicas = append(p.replicas[:0], meta.Replicas...)
	p.factor = meta.OriginalFactor()
	p.isr = append(p.isr[:0], meta.ISR...)
	p.elr = append(append(p.elr[:0], meta.ELR...), meta.LastKnownELR...)
}

// Fault takes the replica offline because its disk failed (KAFKA_STORAGE_ERROR) or its topic was
// deleted (UNKNOWN_TOPIC_OR_PARTITION). Clients get the error from now on. A leader gives up its
// leadership.
func (p *Partition) Fault(err *kerr.Error, fx *Effects) {
	p.role = Offline
	p.fault = err
	p.proposal = nil
	p.backingOff = false
	p.failParked(err, fx)
	p.interrupt(fx)
	p.GiveUp(fx)
}

// Damaged takes the replica offline because synced records in its log are missing or corrupt.
func (p *Partition) Damaged(fx *Effects) {
	p.damaged = true
	p.Fault(kerr.KafkaStorageError, fx)
}

// Appended records an append on the leader. end is the new log end offset. If parked has a sink, it will be answered
// once the records are durable.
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
	if parked.End <= p.high || (parked.LeaderOnly && parked.End <= p.acknowledgeable()) {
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

// Synced records that the local log is synced up to end. It may be called before Appended for the same records.
func (p *Partition) Synced(end int64, fx *Effects) {
	if end > p.synced {
		was := p.synced
		p.synced = end
		p.advance(fx)
		p.answerSynced(was, fx)
	}
}

// answerSynced acknowledges the LeaderOnly appends past the given offset that are now synced. Call it after advancing
// the high watermark, so that on a single replica the records are readable by the time the producer hears back.
func (p *Partition) answerSynced(beyond int64, fx *Effects) {
	for i := p.firstBeyond(beyond); i < len(p.pending) && p.pending[i].End <= p.acknowledgeable(); i++ {
		if e := &p.pending[i]; e.LeaderOnly {
			p.answer(e, nil, fx)
		}
	}
}

// advance moves the leader's high watermark to the lowest synced offset in the ISR. It does nothing while the ISR is
// unconfirmed or smaller than min.insync.replicas (KIP-966), so every committed record is on at least that many disks.
// The same rule acknowledges deletions.
func (p *Partition) advance(fx *Effects) {
	if p.role != Leader || p.underMin() || p.unconfirmed() {
		return
	}
	high := min(p.acknowledgeable(), p.end)
	for i := range p.followers {
		if f := &p.followers[i]; p.maybeInSync(f.id) {
			high = min(high, f.synced)
		}
	}
	p.raise(high, fx)
	p.answerDeletions(nil, fx, func(d Deletion) bool { return !p.holding && d.Offset <= p.lowWatermark() })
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

// compact reclaims the consumed prefix of p.pending once it takes up half of the slice.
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

// wakeTails wakes the followers that are waiting for the log to grow.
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

// failParked answers all parked appends and deletions with err. The appends' entries stay, because the records are in
// the log.
func (p *Partition) failParked(err *kerr.Error, fx *Effects) {
	p.answerDeletions(err, fx, func(Deletion) bool { return true })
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

// Wait registers w to be woken when the readable position passes seen, and returns a token for Unwait. If it has
// passed already, w is woken immediately. If epoch isn't the current leader epoch or the replica is offline, Wait
// interrupts w and returns 0.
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

// WaitEnd registers a follower's waiter to be woken when the log end offset passes seen, or the log start moves. The
// waiter's Readable method receives a number of offsets rather than bytes.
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
	// Compact only once half of the entries have been removed, so that removing many waiters doesn't take quadratic time.
	if p.removed*2 >= len(p.waiters) {
		p.waiters = slices.DeleteFunc(p.waiters, func(w waiting) bool { return w.waiter == nil })
		p.removed = 0
	}
}

// Watch implements [partition.Watched]. Unlike all other effects, watchers are called directly, during the step.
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

// Expire answers the parked appends and deletions whose deadline has passed with REQUEST_TIMED_OUT. They aren't undone,
// as in Kafka.
func (p *Partition) Expire(now time.Time, fx *Effects) {
	p.answerDeletions(kerr.RequestTimedOut, fx, func(d Deletion) bool { return !d.Deadline.After(now) })
	for i := p.head; i < len(p.pending); i++ {
		if e := &p.pending[i]; !e.Deadline.IsZero() && !e.Deadline.After(now) {
			p.answer(e, kerr.RequestTimedOut, fx)
		}
	}
}

// NextDeadline returns the earliest deadline of a parked append or deletion, or zero.
func (p *Partition) NextDeadline() time.Time {
	var next time.Time
	for _, d := range p.deletions {
		if next.IsZero() || d.Deadline.Before(next) {
			next = d.Deadline
		}
	}
	for i := p.head; i < len(p.pending); i++ {
		if d := p.pending[i].Deadline; !d.IsZero() && (next.IsZero() || d.Before(next)) {
			next = d
		}
	}
	return next
}
