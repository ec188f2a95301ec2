// Package quorum replicates the metadata log, __cluster_metadata, among the controllers. It uses raft
// (go.etcd.io/raft/v3) for consensus and the broker's own log engine for storage.
//
// [Member] is the state machine, and has no goroutine or clock. [Node] drives it. A raft member is a replica rather
// than a node: see [Replica].
//
// # Files
//
// Each raft entry is stored as one record batch, so any consumer can read the topic. Raft index i is log offset i-1,
// and the raft term is the batch's leader epoch.
//
//	<dir>/quorum-state                      term and vote, replaced atomically
//	<dir>/metadata-log-end                  the log's expected length, see [EndFile]
//	<dir>/<offset>-<epoch>.checkpoint       a snapshot of the state machine
//	<dir>/__cluster_metadata-0/*.log ...    the entries
//
// A normal entry holds a single record with the proposed value. Raft's own entries are control batches, which
// consumers skip: leader changes (key type 2, as in Kafka) and voter changes (key type 100, with raft's ConfChange as
// the value). A checkpoint consists of two batches: a control batch with raft's ConfState, and a batch with the
// snapshot.
//
// # Order of writes
//
// A member writes and syncs quorum-state, then the entries, and then metadata-log-end. As raft requires, it sends
// messages and applies entries only after that.
//
// When a cluster first starts, every voter writes an identical checkpoint with the empty state and the initial
// voters. A replica that joins later starts empty and receives everything from the leader.
//
// # Messages
//
// A message between members consists of a type byte, which is always 1, followed by the raft message.
package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/rs/zerolog"
)

// Topic is the name of the metadata topic. It has one partition.
const Topic = "__cluster_metadata"

// AnyEpoch allows a proposal in any epoch in which this node leads.
const AnyEpoch int32 = -1

// Check for these errors with errors.Is.
var (
	// ErrNotLeader means that this node is not the active controller. Nothing was proposed.
	ErrNotLeader = errors.New("quorum: this node is not the leader")
	// ErrLeadershipLost means that this node lost leadership while the proposal was in flight. The next leader may still
	// commit it.
	ErrLeadershipLost = errors.New("quorum: leadership lost before the entry was committed; its outcome is unknown")
	// ErrClosed is returned after the node has been closed.
	ErrClosed = errors.New("quorum: node is closed")
	// ErrTooLarge means that a value doesn't fit in one entry.
	ErrTooLarge = errors.New("quorum: value is too large for one entry")
)

// Entry is a committed value.
type Entry struct {
	// Offset is the offset in the metadata topic.
	Offset int64
	// Epoch is the leader epoch of the proposal.
	Epoch int32
	// Timestamp is the time of the proposal in ms.
	Timestamp int64
	// Value is the proposed value. Do not modify it.
	Value []byte
}

// StateMachine is the replicated state. Its methods are never called concurrently. They must not
// wait for the quorum.
type StateMachine interface {
	// Apply applies a committed entry. After each start, it is called once for every entry after
	// the checkpoint, in order.
	Apply(Entry)
	// Snapshot encodes the state after the last applied entry.
	Snapshot() []byte
	// Restore replaces the state with a snapshot that covers all entries below offset. An empty snapshot is the initial
	// state.
	Restore(offset int64, epoch int32, snapshot []byte) error
	// LeaderChanged reports an epoch's leader, or -1 if it is unknown. A new leader isn't notified until it has applied
	// all entries from earlier epochs.
	LeaderChanged(leader int32, epoch int32)
}

// Transport carries messages to other nodes, which pass them to Receive. Send must not block or modify the message.
// Messages may be lost, duplicated or reordered. A single-node quorum needs no transport.
type Transport interface {
	Send(node int32, message []byte)
}

// Config configures a [Member] and its [Node]. Zero fields have the documented defaults.
type Config struct {
	// NodeID is this node's ID. It must not be negative.
	NodeID int32
	// Directory identifies the data directory.
	Directory Directory
	// Voters lists the initial voters. It is used only on the first start, and defaults to just this replica.
	Voters []Replica
	// Joining makes a new replica wait to be added to an existing quorum (see Member.Join) instead of creating one.
	// Voters is then ignored.
	Joining bool
	// Dir is the directory of the metadata log. It is created if it is missing.
	Dir string
	// FS is the file system. Required.
	FS vfs.FS
	// Now is used to timestamp entries. Required.
	Now func() time.Time
	// StateMachine receives the committed entries. Required.
	StateMachine StateMachine
	// Transport sends messages to the other voters. Default: none.
	Transport Transport
	// Logger is the logger. Default: no logging.
	Logger zerolog.Logger
	// Go is how a Node starts goroutines. It defaults to the go statement.
	Go func(f func())
	// Failed, if set, is called when a Node stops because of a disk failure or ErrOutdated.
	Failed func(error)
	// ElectionTicks is the number of ticks without a leader before an election.
	// Default 10.
	ElectionTicks int
	// SnapshotEntries is the number of entries between two checkpoints. Default 10,000.
	SnapshotEntries int
	// SnapshotBytes is the size of the entries between two checkpoints. Default 20 MiB, like
	// Kafka's metadata.log.max.record.bytes.between.snapshots.
	SnapshotBytes int64
	// KeepEntries is the number of already checkpointed entries to keep in memory for members that lag slightly. Members
	// that are further behind are sent the checkpoint instead. The default is 2,000. At most 16 MiB are kept.
	KeepEntries int
	// MaxEntryBytes is the largest size of an entry in bytes. Default 8 MiB.
	MaxEntryBytes int
}

const defaultMaxEntryBytes = 8 << 20

func (c *Config) validate() error {
	if c.NodeID < 0 {
		return fmt.Errorf("quorum: node id %d: must be 0 or more", c.NodeID)
	}
	if c.FS == nil || c.Now == nil || c.StateMachine == nil || c.Dir == "" {
		return errors.New("quorum: FS, Now, StateMachine and Dir are required")
	}
	if len(c.Voters) == 0 {
		c.Voters = []Replica{{c.NodeID, c.Directory}}
	}
	c.ElectionTicks = cmp.Or(c.ElectionTicks, 10)
	if c.ElectionTicks < 2 {
		return fmt.Errorf("quorum: election ticks %d: must be 2 or more", c.ElectionTicks)
	}
	c.SnapshotEntries = cmp.Or(c.SnapshotEntries, 10_000)
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, 20<<20)
	c.KeepEntries = cmp.Or(c.KeepEntries, 2000)
	c.MaxEntryBytes = cmp.Or(c.MaxEntryBytes, defaultMaxEntryBytes)
	return nil
}
