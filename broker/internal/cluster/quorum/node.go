package quorum

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/workqueue"
)

// Node wraps a [Member] to make it safe for concurrent use.
//
// Methods that take a done callback return immediately and call it exactly once. The callback normally runs on the
// member's goroutine. If the node is closed, it runs on the caller's goroutine with ErrClosed. It must not block.
type Node struct {
	member   *Member
	events   workqueue.Queue
	ticking  atomic.Bool  // a tick is in the queue
	received atomic.Int32 // number of messages in the queue
	err      error        // why the member failed; accessed only from the events queue
}

// maxReceived limits how many messages can queue up behind a slow disk. Further messages are dropped, and raft
// resends them.
const maxReceived = 1024

// Open opens a member. The caller must Start and Close the node.
func Open(cfg Config) (*Node, error) {
	m, err := OpenMember(cfg)
	if err != nil {
		return nil, err
	}
	n := &Node{member: m}
	n.events.Go = cfg.Go
	n.events.Settle = n.process
	return n, nil
}

// Start starts the member.
func (n *Node) Start() { n.do(func(*Member) { n.process() }, func(error) {}) }

// process stores and sends the results of a batch of events, with one fsync.
func (n *Node) process() {
	if n.err != nil {
		return
	}
	n.err = n.member.Process()
	if n.err != nil {
		if !errors.Is(n.err, ErrOutdated) { // the Failed callback reports that error
			n.member.cfg.Logger.Error().Err(n.err).Msg("the metadata log failed, so this controller is stopping. Check the disk and restart the node")
		}
		n.member.abandon(n.err)
		if n.member.cfg.Failed != nil {
			n.member.cfg.Failed(n.err)
		}
	}
}

// do queues f to run on the member's goroutine. If the member has failed or is closed, it calls refused instead.
func (n *Node) do(f func(m *Member), refused func(error)) {
	if !n.events.Put(func() {
		if n.err != nil {
			refused(ErrClosed)
			return
		}
		f(n.member)
	}) {
		refused(ErrClosed)
	}
}

// Tick advances raft's clock. In production it is called every 50 ms, and the election timeout is
// [Config.ElectionTicks] ticks. Ticks that pile up behind a slow disk are coalesced, so that they don't trigger an
// election. Tick returns false if the node is closed.
func (n *Node) Tick() bool {
	if n.ticking.Swap(true) {
		return true
	}
	return n.events.Put(func() {
		n.ticking.Store(false)
		if n.err == nil {
			n.member.Tick()
		}
	})
}

// Receive handles a message from another member. The caller must not modify the slice afterward.
func (n *Node) Receive(message []byte) {
	if n.received.Add(1) > maxReceived {
		n.received.Add(-1)
		return
	}
	n.do(func(m *Member) {
		n.received.Add(-1)
		if err := m.Receive(message); err != nil {
			m.cfg.Logger.Debug().Err(err).Msg("rejected a message from the metadata quorum")
		}
	}, func(error) {})
}

// Propose calls [Member.Propose].
func (n *Node) Propose(epoch int32, value []byte, done func(offset int64, err error)) {
	n.do(func(m *Member) { m.Propose(epoch, value, done) }, func(err error) { done(-1, err) })
}

// Confirm calls [Member.Confirm].
func (n *Node) Confirm(epoch int32, done func(error)) {
	n.do(func(m *Member) { m.Confirm(epoch, done) }, done)
}

// Join calls [Member.Join].
func (n *Node) Join(r JoinRequest, done func(Replica, error)) {
	n.do(func(m *Member) { m.Join(r, done) }, func(err error) { done(Replica{}, err) })
}

// AddVoter calls [Member.AddVoter].
func (n *Node) AddVoter(r Replica, done func(error)) {
	n.do(func(m *Member) { m.AddVoter(r, done) }, done)
}

// RemoveVoter calls [Member.RemoveVoter].
func (n *Node) RemoveVoter(r Replica, done func(error)) {
	n.do(func(m *Member) { m.RemoveVoter(r, done) }, done)
}

// ForgetStopped calls [Member.ForgetStopped].
func (n *Node) ForgetStopped(known func(node int32) bool) {
	n.do(func(m *Member) { m.ForgetStopped(known) }, func(error) {})
}

// RestoreVotes calls [Member.RestoreVotes].
func (n *Node) RestoreVotes(isController func(Replica) bool) {
	n.do(func(m *Member) { m.RestoreVotes(isController) }, func(error) {})
}

// AwaitsVote calls done with the result of [Member.AwaitsVote], or with false if the node is closed.
func (n *Node) AwaitsVote(done func(bool)) {
	n.do(func(m *Member) { done(m.AwaitsVote()) }, func(error) { done(false) })
}

// Status calls done with this node's view of the quorum. A closed node reports that there is no leader.
func (n *Node) Status(done func(Status)) {
	n.do(func(m *Member) { done(m.Status()) }, func(error) { done(Status{Leader: -1}) })
}

// TransferLeadership calls [Member.TransferLeadership]. It does not wait until another node leads.
func (n *Node) TransferLeadership(done func(begun bool)) {
	n.do(func(m *Member) { done(m.TransferLeadership()) }, func(error) { done(false) })
}

// Role returns this replica's role as of the last applied entry.
func (n *Node) Role() Role { return n.member.Role() }

// Voted reports whether this replica has been a voter at any time since it started.
func (n *Node) Voted() bool { return n.member.voted.Load() }

// Unheard reports whether this node is a learner that no longer hears from any voter. Either there is no leader, or
// the quorum has removed this node.
func (n *Node) Unheard() bool { return n.member.unheard.Load() }

// Offsets returns the first offset of the metadata topic on this node, and the offset after the
// last applied entry.
func (n *Node) Offsets() (start, end int64) { return n.member.Offsets() }

// Slice returns up to maxBytes of committed batches, starting at offset. If atLeastOne is true, the first batch is
// returned even if it exceeds the limit. The slice is empty if there are no entries. The caller must release it.
func (n *Node) Slice(offset int64, maxBytes int, atLeastOne bool) (storage.Slice, error) {
	_, end := n.Offsets()
	if offset > end {
		return storage.Slice{}, fmt.Errorf("%w: %d, the committed log ends at %d", storage.ErrOffsetOutOfRange, offset, end)
	}
	return n.member.disk.log.Slice(offset, end, maxBytes, atLeastOne)
}

// OffsetForTimestamp finds the first committed entry at or after timestamp, which is in milliseconds. All results are
// -1 if there is none.
func (n *Node) OffsetForTimestamp(timestamp int64) (offset, at int64, epoch int32, err error) {
	offset, at, epoch, err = n.member.disk.log.OffsetForTimestamp(timestamp)
	if _, end := n.Offsets(); err == nil && offset >= end {
		return -1, -1, -1, nil
	}
	return offset, at, epoch, err
}

// EndOffsetForEpoch returns the largest leader epoch up to the given one, and its end offset. Both
// are -1 if there is none.
func (n *Node) EndOffsetForEpoch(epoch int32) (found int32, end int64) {
	return n.member.disk.log.EndOffsetForEpoch(epoch)
}

// Member returns the underlying member. Only the simulator, where nothing runs concurrently, may use it.
func (n *Node) Member() *Member { return n.member }

// Close stops the node and closes its log. Pending requests fail with ErrClosed.
func (n *Node) Close() error {
	var err error
	n.events.Close(func() {
		if n.err != ErrClosed {
			err = n.member.Close()
			n.err = ErrClosed
		}
	})
	return err
}
