// Package quorum replicates the metadata log `__cluster_metadata` among the controllers with raft
// (go.etcd.io/raft/v3), and stores it with the log engine of the broker.
//
// # Files
//
// Raft index i is offset i-1 of the log, and the raft term is the leader epoch of the batch. So
// each raft entry is one record batch, and any consumer can read the topic. The members of raft are
// replicas, not nodes: see [Replica].
//
//	<dir>/quorum-state                      term and vote, replaced atomically
//	<dir>/metadata-log-end                  how long the log was, see [EndFile]
//	<dir>/<offset>-<epoch>.checkpoint       a snapshot of the state machine
//	<dir>/__cluster_metadata-0/*.log ...    the entries
//
// A normal entry is the batch that its proposer built: one record with the proposed value. Raft's
// own entries are control batches, which consumers skip: leader changes (key type 2, as in Kafka)
// and voter changes (key type 100 with raft's ConfChange as the value). A checkpoint consists of
// two batches: a control batch with raft's ConfState, and one with the snapshot.
//
// # Order of writes
//
// As raft requires, a member writes quorum-state, then the entries, then their end, each with a
// sync, and only then sends messages and applies entries. The first start writes a checkpoint with the empty state and the
// first voters, which is the same on all voters. A replica that joins later starts empty and gets
// everything from the leader.
//
// # Messages
//
// A message between members is one byte for its type, which is always 1, and raft's message.
//
// [Member] is the core. It has no goroutine and no clock. [Node] runs it.
package quorum

import (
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
	// ErrNotLeader says that this node is not the active controller. Nothing was proposed.
	ErrNotLeader = errors.New("quorum: this node is not the leader")
	// ErrLeadershipLost says that the leadership ended before the proposal was committed. It may
	// still be committed.
	ErrLeadershipLost = errors.New("quorum: leadership lost before the entry was committed; its outcome is unknown")
	// ErrClosed says that the node is closed.
	ErrClosed = errors.New("quorum: node is closed")
	// ErrTooLarge says that a value is too large for one entry.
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
	// Restore replaces the state by a snapshot with all entries below offset. An empty snapshot is
	// the initial state.
	Restore(offset int64, epoch int32, snapshot []byte) error
	// LeaderChanged reports the leader of an epoch, or -1 if it is unknown. The leader itself is
	// told after it has applied the entries of all earlier epochs.
	LeaderChanged(leader int32, epoch int32)
}

// Transport sends messages to the members of other nodes, which pass them to Receive. Send must not
// block and must not change messages. It may lose, repeat and reorder them. A quorum of one node
// needs no transport.
type Transport interface {
	Send(node int32, message []byte)
}

// Config configures a [Member] and its [Node]. Zero fields have the documented defaults.
type Config struct {
	// NodeID is the id of this node, 0 or more.
	NodeID int32
	// Directory identifies the data directory.
	Directory Directory
	// Voters is the first quorum. It is used only on the first start. Default: this replica alone.
	Voters []Replica
	// Joining says that the first start does not create a quorum, and that the replica waits until
	// it is added, see Member.Join. Voters is ignored.
	Joining bool
	// Dir is the directory of the metadata log. It is created if it is missing.
	Dir string
	// FS is the file system. Required.
	FS vfs.FS
	// Now returns the timestamps of entries. Required.
	Now func() time.Time
	// StateMachine gets the committed entries. Required.
	StateMachine StateMachine
	// Transport sends messages to the other voters. Default: none.
	Transport Transport
	// Logger is the logger. Default: no logging.
	Logger zerolog.Logger
	// Go runs a function on a new goroutine, for a Node. Default: the go statement.
	Go func(f func())
	// Failed is called when a Node cannot go on because its disk failed, or with ErrOutdated. Default: nothing.
	Failed func(error)
	// ElectionTicks is the number of ticks without a leader before an election.
	// Default 10.
	ElectionTicks int
	// SnapshotEntries is the number of entries between two checkpoints. Default 10,000.
	SnapshotEntries int
	// SnapshotBytes is the size of the entries between two checkpoints. Default 20 MiB, like
	// Kafka's metadata.log.max.record.bytes.between.snapshots.
	SnapshotBytes int64
	// KeepEntries is the number of entries before a checkpoint that stay in memory, for members
	// that are slightly behind. Members that are further behind get the checkpoint. Default 2,000,
	// with at most 16 MiB.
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
	if c.ElectionTicks == 0 {
		c.ElectionTicks = 10
	}
	if c.ElectionTicks < 2 {
		return fmt.Errorf("quorum: election ticks %d: must be 2 or more", c.ElectionTicks)
	}
	if c.SnapshotEntries == 0 {
		c.SnapshotEntries = 10_000
	}
	if c.SnapshotBytes == 0 {
		c.SnapshotBytes = 20 << 20
	}
	if c.KeepEntries == 0 {
		c.KeepEntries = 2000
	}
	if c.MaxEntryBytes == 0 {
		c.MaxEntryBytes = defaultMaxEntryBytes
	}
	return nil
}
