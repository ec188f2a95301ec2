// Package state defines what a program implements to keep the state of an app in a store of its own: a [Backend], which
// opens an [Engine] for each store of each task. Engines store bytes, ordered by key. Set stream.Config.Stores to use
// a backend, and test it with package state/statetest.
package state

import (
	"context"
	"errors"
)

// LogID identifies a changelog topic. A topic that was deleted and created again has the same name and another id.
type LogID struct {
	// Cluster is the id of the cluster, "" if it is not known.
	Cluster string
	// Topic is the id of the topic. It is zero if it is not known, for example because the brokers have no topic ids.
	Topic [16]byte
}

// Matches reports whether two ids can belong to the same log. An unknown part matches every value.
func (id LogID) Matches(other LogID) bool {
	clusterMatches := id.Cluster == "" || other.Cluster == "" || id.Cluster == other.Cluster
	topicMatches := id.Topic == [16]byte{} || other.Topic == [16]byte{} || id.Topic == other.Topic
	return clusterMatches && topicMatches
}

// Position is a place in a store's changelog partition.
type Position struct {
	// Log is the changelog in which Offset counts. The offset means nothing in another log of the same name.
	Log LogID
	// Offset is the next changelog offset to restore. The store has all changes before it.
	Offset int64
	// LeaderEpoch is the leader epoch of the last record applied, -1 if it is not known.
	LeaderEpoch int32
	// AsOf is a time, in ms since the epoch, at which the log ended at Offset. It is 0 if no such time is known. All later
	// records, deletions included, were written after it.
	AsOf int64
	// Last is the last record applied, or zero. A log that was restored from a backup has the same id, but can have another record there.
	Last RecordID
}

// RecordID identifies a record of a changelog partition.
type RecordID struct {
	Offset int64
	// Fingerprint is a checksum of the record. It is never 0.
	Fingerprint uint64
}

// Errors callers branch on.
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

// Engine is the store of one task. It has committed state only. One goroutine calls the methods that write, while
// others may call Get and Scan for interactive queries. It must accept keys and values of any length, because their
// changelog records are already committed when it gets them.
type Engine interface {
	Reader
	// Apply writes a committed batch. Readers see it when Apply returns. It need not be durable before Checkpoint.
	Apply(*Batch) error
	// Load writes a batch during a restore. Keys can come in any order and more than once; the last value counts. The engine
	// may collect the writes to sort them: until Checkpoint, reads may fail with [ErrRestoring].
	Load(*Batch) error
	// FinishLoad does the work that Load has put off, which can take minutes. If ctx ends first, it returns an error, and the
	// engine must be closed. The app calls it before the Checkpoint that ends a restore, but Checkpoint must work without it.
	FinishLoad(ctx context.Context) error
	// Checkpoint makes all writes durable, and then records that they reach position.
	Checkpoint(Position) error
	// Position returns the last recorded checkpoint, also after a crash. It returns false if there is none, and the app restores
	// the store from the beginning.
	Position() (Position, bool)
	// Clear removes all keys and the position. Only the goroutine that writes calls it.
	Clear() error
	// Size estimates the size of the store in bytes.
	Size() int64
	// Close releases the engine. It does not checkpoint, and an engine on disk should open again with exactly the rows of its last checkpoint.
	Close() error
}

// Backend opens engines. It is safe for concurrent use.
type Backend interface {
	// Open opens the store of a task, "<sub-topology>_<partition>". If its files are damaged, Open logs that and returns an
	// empty engine without a position.
	Open(ctx context.Context, task string, spec Spec) (Engine, error)
	// Close closes the backend; every engine must be closed first.
	Close() error
}
