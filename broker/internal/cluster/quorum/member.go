package quorum

import (
	"errors"
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// Member is one participant in the quorum. It has no goroutine or clock: call Tick at a steady rate, Receive for each
// message, and Process after any other call. It is not safe for concurrent use. If Process returns an error, the disk
// has failed or holds outdated data, and the member must be closed.
type Member struct {
	cfg  Config
	raft *raft.RawNode
	disk *disk

	voters  *raftpb.ConfState
	role    atomic.Int32  // a Role; safe for concurrent use
	voted   atomic.Bool   // has been a voter at some point since startup; safe for concurrent use
	unheard atomic.Bool   // is a learner that no longer hears from any voter; safe for concurrent use
	applied atomic.Uint64 // index of the last applied entry, which is also the offset after it; safe for concurrent use
	// sinceEntries and sinceBytes count the applied entries since the last checkpoint.
	sinceEntries int
	sinceBytes   int64

	leader   int32 // as last reported to the state machine
	epoch    int32
	isLeader bool

	ticks         int            // since the start
	ledSince      int            // tick at which this member last became the leader
	heard         map[uint64]int // tick at which each member's last message arrived
	snapshots     map[uint64]int // tick at which each unacknowledged checkpoint was sent, by member
	caughtUp      map[uint64]int // tick at which each member last had all entries; nil unless this member leads
	lastAtTick    uint64         // last index of the log at the last tick
	changing      *voterChange   // the voter change in progress, or nil
	checkpointDue bool
	outdated      error // wraps ErrOutdated once the log is found to have lost entries

	// Proposals start in queued, and move to waiting once raft assigns them an index. Both lists are in order.
	queued  []proposal
	waiting []proposal

	asked      uint64 // number of confirmations so far
	confirming []confirmation
}

type proposal struct {
	index uint64
	done  func(offset int64, err error)
}

// OpenMember opens the directory, or creates it on the first start. It restores the state machine
// and joins the quorum as a follower.
func OpenMember(cfg Config) (*Member, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	d, start, err := openDisk(&cfg)
	if err != nil {
		return nil, err
	}
	m := &Member{cfg: cfg, disk: d, leader: -1, epoch: -1, snapshots: map[uint64]int{}}
	if err := m.restore(start); err != nil {
		return nil, errors.Join(err, d.close())
	}
	m.raft, err = raft.NewRawNode(&raft.Config{
		ID:                        m.self().raftID(),
		ElectionTick:              cfg.ElectionTicks,
		HeartbeatTick:             1,
		Storage:                   d,
		Applied:                   start.index,
		MaxSizePerMsg:             1 << 20,
		MaxUncommittedEntriesSize: 64 << 20,
		MaxInflightMsgs:           256,
		CheckQuorum:               true,
		PreVote:                   true,
		// The active controller derives proposals from its own state. A proposal forwarded by another member would be based
		// on stale state.
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		Logger:                    raftLogger{cfg.Logger},
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("quorum: start raft: %w", err), d.close())
	}
	if voters, _ := m.Members(); len(voters) == 1 && voters[0] == m.self() {
		// No other member can lead, so there is no reason to wait for an election timeout.
		if err := m.raft.Campaign(); err != nil {
			return nil, errors.Join(fmt.Errorf("quorum: campaign: %w", err), d.close())
		}
	}
	return m, nil
}

// Tick advances raft's clock by one tick.
func (m *Member) Tick() {
	m.ticks++
	m.raft.Tick()
	m.noteCaughtUp()
	m.noteSilence()
	for id, since := range m.snapshots {
		if m.ticks-since >= snapshotTicks {
			delete(m.snapshots, id)
			m.raft.ReportSnapshot(id, raft.SnapshotFailure) // send it again if it is still needed
		}
	}
}

// snapshotTicks is how long to wait for a member to acknowledge a checkpoint before assuming that it was lost.
const snapshotTicks = 100

// raftMessage is the type byte that prefixes each raft message.
const raftMessage = 1

// Receive handles a message from another member. It rejects messages addressed to a different replica, which arrive
// when the sender doesn't know yet that this node has lost its disk.
func (m *Member) Receive(message []byte) error {
	if len(message) == 0 || message[0] != raftMessage {
		return fmt.Errorf("quorum: message of %d bytes has an unknown type", len(message))
	}
	r := &raftpb.Message{}
	if err := proto.Unmarshal(message[1:], r); err != nil {
		return fmt.Errorf("quorum: cannot decode a message of %d bytes: %w", len(message), err)
	}
	if r.GetTo() != m.self().raftID() || r.GetFrom() == r.GetTo() || raft.IsLocalMsg(r.GetType()) {
		return fmt.Errorf("quorum: message from %s to %s is not for %s", replicaOf(r.GetFrom()), replicaOf(r.GetTo()), m.self())
	}
	if err := m.checkHeartbeat(r); err != nil {
		m.outdated = err
		return err
	}
	m.hear(r.GetFrom())
	return m.raft.Step(r)
}

// Propose proposes a value, and calls done exactly once. On success, done receives the value's offset after it has
// been committed and applied locally. After ErrNotLeader or ErrTooLarge, nothing was proposed. After
// ErrLeadershipLost, the outcome is unknown.
//
// Unless epoch is AnyEpoch, it must be the current epoch. This keeps a decision made in one term from being proposed
// in a later one.
func (m *Member) Propose(epoch int32, value []byte, done func(offset int64, err error)) {
	if now := int32(m.raft.BasicStatus().GetTerm()); epoch >= 0 && epoch != now {
		done(-1, fmt.Errorf("%w in epoch %d: it is %d now", ErrNotLeader, epoch, now))
		return
	}
	if len(value) > m.cfg.MaxEntryBytes {
		done(-1, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(value), m.cfg.MaxEntryBytes))
		return
	}
	batch := newEntryBatch(value, m.cfg.Now().UnixMilli())
	if err := m.raft.Propose(batch); err != nil {
		done(-1, fmt.Errorf("%w: %w", ErrNotLeader, err))
		return
	}
	m.queued = append(m.queued, proposal{done: done})
}

// Leader returns the leader's node ID, or -1, and the current epoch.
func (m *Member) Leader() (leader, epoch int32) { return m.leader, m.epoch }

// Process stores, sends and applies what raft has ready.
func (m *Member) Process() error {
	if m.outdated != nil {
		return m.outdated
	}
	for m.raft.HasReady() {
		ready := m.raft.Ready()
		if err := m.disk.saveState(ready.HardState); err != nil {
			return err
		}
		if !raft.IsEmptySnap(ready.Snapshot) {
			if err := m.install(ready.Snapshot); err != nil {
				return err
			}
		}
		m.number(ready.Entries)
		if err := m.disk.save(ready.Entries); err != nil {
			return err
		}
		m.send(ready.Messages)
		for _, e := range ready.CommittedEntries {
			if err := m.apply(e); err != nil {
				return err
			}
		}
		m.confirm(ready.ReadStates)
		if ready.SoftState != nil && ready.SoftState.RaftState != raft.StateLeader {
			m.abandon(ErrLeadershipLost)
		}
		m.raft.Advance(ready)
		m.tellLeader()
		m.settleVoterChange()
		if err := m.maybeCheckpoint(); err != nil {
			return err
		}
	}
	return nil
}

// send transmits raft messages. It notes when each checkpoint was sent, so that Tick can trigger a resend if the
// follower doesn't respond.
func (m *Member) send(messages []*raftpb.Message) {
	if m.cfg.Transport == nil {
		return
	}
	for _, message := range messages {
		if replicaOf(message.GetTo()).Vacant() {
			continue
		}
		if message.GetType() == raftpb.MsgSnap {
			m.snapshots[message.GetTo()] = m.ticks
		}
		data, err := proto.MarshalOptions{}.MarshalAppend([]byte{raftMessage}, message)
		if err != nil {
			m.cfg.Logger.Error().Err(err).Msg("cannot encode a raft message. This is a bug: please report it")
			continue
		}
		m.cfg.Transport.Send(replicaOf(message.GetTo()).Node, data)
	}
}

// number assigns indexes to the queued proposals. On a leader, the new entries with a payload are
// its own proposals, in order.
func (m *Member) number(entries []*raftpb.Entry) {
	for _, e := range entries {
		if len(m.queued) == 0 {
			return
		}
		if e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0 {
			p := m.queued[0]
			p.index = e.GetIndex()
			m.queued = m.queued[1:]
			m.waiting = append(m.waiting, p)
		}
	}
}

// abandon fails all pending proposals and confirmations.
func (m *Member) abandon(err error) {
	open := append(m.waiting, m.queued...)
	confirming := m.confirming
	m.waiting = nil
	m.queued = nil
	m.confirming = nil
	for _, c := range confirming {
		c.done(err)
	}
	if c := m.changing; c != nil {
		m.changing = nil
		c.done(err)
	}
	for _, p := range open {
		p.done(-1, err)
	}
}

func (m *Member) install(s *raftpb.Snapshot) error {
	if err := m.disk.install(s); err != nil {
		return err
	}
	return m.restore(checkpointOf(s))
}

// restore replaces the voters and the state machine's state with those of a checkpoint.
func (m *Member) restore(c *checkpoint) error {
	m.setVoters(c.voters)
	m.applied.Store(c.index)
	m.sinceEntries = 0
	m.sinceBytes = 0
	if err := m.cfg.StateMachine.Restore(int64(c.index), int32(c.term), c.state); err != nil {
		return fmt.Errorf("quorum: restore checkpoint %s: %w", c.name(), err)
	}
	return nil
}

func (m *Member) apply(e *raftpb.Entry) error {
	m.applied.Store(e.GetIndex())
	m.sinceEntries++
	m.sinceBytes += int64(len(e.GetData()))
	if e.GetType() != raftpb.EntryNormal {
		return m.applyVoterChange(e)
	}
	if len(e.GetData()) == 0 {
		return nil
	}
	r, err := onlyRecord(e.GetData())
	if err != nil {
		return fmt.Errorf("quorum: committed entry %d: %w", e.GetIndex(), err)
	}
	offset := int64(e.GetIndex()) - 1
	m.cfg.StateMachine.Apply(Entry{Offset: offset, Epoch: int32(e.GetTerm()), Timestamp: r.Timestamp, Value: r.Value})
	if len(m.waiting) > 0 && m.waiting[0].index == e.GetIndex() {
		p := m.waiting[0]
		m.waiting = m.waiting[1:]
		p.done(offset, nil)
	}
	return nil
}

// tellLeader notifies the state machine when the leader changes. If this member is the new leader, it waits until it
// has applied the first entry of its epoch, so that its state is complete.
func (m *Member) tellLeader() {
	status := m.raft.BasicStatus()
	leader, epoch := int32(-1), int32(status.GetTerm())
	if status.Lead != raft.None {
		leader = replicaOf(status.Lead).Node
	}
	if leader == m.leader && epoch == m.epoch {
		return
	}
	self := status.Lead == m.self().raftID()
	if self {
		if term, err := m.disk.Term(m.applied.Load()); err != nil || int32(term) != epoch {
			leader, self = -1, false // report no leader until that entry has been applied
		}
		if leader == m.leader && epoch == m.epoch {
			return
		}
	}
	if self && !m.isLeader {
		m.ledSince = m.ticks
	}
	m.leader = leader
	m.epoch = epoch
	m.isLeader = self
	m.cfg.StateMachine.LeaderChanged(leader, epoch)
}

func (m *Member) maybeCheckpoint() error {
	if !m.checkpointDue && m.sinceEntries < m.cfg.SnapshotEntries && m.sinceBytes < m.cfg.SnapshotBytes {
		return nil
	}
	if err := m.disk.compact(m.applied.Load(), m.voters, m.cfg.StateMachine.Snapshot(), m.cfg.KeepEntries); err != nil {
		return err
	}
	m.sinceEntries = 0
	m.sinceBytes = 0
	m.checkpointDue = false
	return nil
}

// TransferLeadership asks the active voter with the most entries to take over. It returns false if
// this member does not lead or if there is no such voter. Until the transfer succeeds or an
// election timeout has passed, proposals are refused.
func (m *Member) TransferLeadership() bool {
	if !m.isLeader {
		return false
	}
	best, match := uint64(raft.None), uint64(0)
	m.raft.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		if kind == raft.ProgressTypePeer && id != m.self().raftID() && p.Match > match && m.active(replicaOf(id)) {
			best, match = id, p.Match
		}
	})
	if best == raft.None {
		return false
	}
	m.raft.TransferLeader(best)
	return true
}

// Offsets returns the first offset on disk and the offset after the last applied entry. Safe for
// concurrent use.
func (m *Member) Offsets() (start, end int64) {
	return m.disk.log.StartOffset(), int64(m.applied.Load())
}

// Close fails pending requests and closes the log.
func (m *Member) Close() error {
	m.abandon(ErrClosed)
	return m.disk.close()
}
