// Package state defines the interfaces for plugging in your own state storage. A [Backend] opens one [Engine] per
// store and task. An engine is an ordered key-value store of byte slices. To use a backend, set stream.Config.Stores.
// To test it, use package state/statetest.
package state

import (
	"context"
	"errors"
)

// LogID identifies a changelog topic. A topic that is deleted and recreated keeps its name, but has a new LogID.
type LogID struct {
	// Cluster is the cluster ID, or "" if unknown.
	Cluster string
	// Topic is the topic ID. It is zero if unknown, for example because the brokers don't support topic IDs.
	Topic [16]byte
}

// Matches reports whether two IDs could refer to the same log. An unknown field matches any value.
func (id LogID) Matches(other LogID) bool {
	clusterMatches := id.Cluster == "" || other.Cluster == "" || id.Cluster == other.Cluster
	topicMatches := id.Topic == [16]byte{} || other.Topic == [16]byte{} || id.Topic == other.Topic
	return clusterMatches && topicMatches
}

// Position records how much of its changelog partition a store has applied.
type Position struct {
	// Log identifies the changelog that Offset refers to. The offset is meaningless in a recreated topic.
	Log LogID
	// Offset is the next changelog offset to restore. The store has all changes before it.
	Offset int64
	// LeaderEpoch is the leader epoch of the last record applied, -1 if it is not known.
	LeaderEpoch int32
	// AsOf is a time, in Unix milliseconds, at which Offset was the end of the log, or 0 if unknown. For an unfinished
	// restore, it is when that restore first began. If AsOf is older than the changelog's tombstone retention, the store may
	// have missed deletions, so the app restores it from scratch.
	AsOf int64
	// Last identifies the last record applied, if any. It helps detect a log that was restored from a backup, which keeps
	// its ID but may hold a different record at that offset.
	Last RecordID
}

// RecordID identifies a record of a changelog partition.
type RecordID struct {
	Offset int64
	// Fingerprint is a checksum of the record. It is never 0.
	Fingerprint uint64
}

// Errors returned by backends and engines. Test for them with errors.Is.
var (
	// ErrClosed is returned if a store is used after Close.
	ErrClosed = errors.New("state: store is closed")
	// ErrDamaged is returned if the files of an engine do not match its checkpoint. The app then restores the store from
	// its changelog.
	ErrDamaged = errors.New("state: store is damaged")
	// ErrRestoring is returned if a store is read between [Engine.Load] and the checkpoint that ends the restore.
	ErrRestoring = errors.New("state: store is being restored")
	// ErrNoSpace is returned if the disk has too little free space to write safely. Nothing was written, and the write can
	// be repeated when there is space.
	ErrNoSpace = errors.New("state: not enough free disk space")
	// ErrOpen is returned if the store is already open.
	ErrOpen = errors.New("state: store is open already")
)

// Reader reads a store. It is not safe for concurrent use unless its documentation says so.
type Reader interface {
	// Get appends the value of key to dst. found reports whether the key exists.
	Get(dst, key []byte) (value []byte, found bool, err error)
	// Scan calls fn for the keys in [from, to) in order, or in reverse order, until fn returns false. A nil bound is open.
	// key and value are valid only during the call. fn must not write to the store.
	Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error
}

// Engine is one task's instance of a store. It holds only committed state. A single goroutine calls the write
// methods, while other goroutines may call Get and Scan to serve queries. An engine must accept keys and values of
// any length, because they have already been committed to the changelog.
type Engine interface {
	Reader
	// Apply writes a committed batch. Readers see it when Apply returns. It need not be durable before Checkpoint.
	Apply(*Batch) error
	// Load writes a batch during a restore. Keys may arrive in any order and may repeat, in which case the last value
	// wins. The engine may buffer the writes in order to sort them, so reads may fail with [ErrRestoring] until the next
	// Checkpoint.
	Load(*Batch) error
	// FinishLoad does the work that Load has put off, which can take minutes. If ctx ends first, it returns an error, and the
	// engine must be closed. The app calls it before each Checkpoint during a restore, but Checkpoint must work without it.
	FinishLoad(ctx context.Context) error
	// Checkpoint makes all writes durable, and then records the changelog position that they correspond to.
	Checkpoint(Position) error
	// Position returns the position of the last checkpoint, even after a crash. If there is no checkpoint, it returns
	// false, and the app restores the store from the beginning.
	Position() (Position, bool)
	// Clear removes all keys and the position. Only the goroutine that writes calls it.
	Clear() error
	// Size estimates the size of the store in bytes.
	Size() int64
	// Close releases the engine without writing a checkpoint. When a disk-based engine is reopened, it should contain
	// exactly the rows of its last checkpoint.
	Close() error
}

// Backend opens engines. It is safe for concurrent use.
type Backend interface {
	// Open opens a task's store. task has the form "<sub-topology>_<partition>". If the store's files are damaged, Open
	// logs the problem and returns an empty engine without a position. For [Events], the engine may keep its readable rows
	// until it is cleared.
	Open(ctx context.Context, task string, spec Spec) (Engine, error)
	// Close closes the backend; every engine must be closed first.
	Close() error
}
