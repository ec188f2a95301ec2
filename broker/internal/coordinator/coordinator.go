package coordinator

import (
	"errors"
	"time"
)

// Check for these errors with errors.Is.
var (
	// ErrNotCoordinator says that this node does not lead the partition.
	ErrNotCoordinator = errors.New("coordinator: this node does not lead the partition")
	// ErrLoading says that the partition is still being loaded.
	ErrLoading = errors.New("coordinator: the partition is being loaded")
	// ErrTransactionEnded is passed to Result.Done if a transaction of the producer ended after
	// this one was verified. Nothing was appended. The caller can verify the transaction again and
	// retry.
	ErrTransactionEnded = errors.New("coordinator: another transaction of the producer ended after this one was verified")
	// ErrTooLarge is passed to Result.Done if the records do not fit into a batch. Nothing was
	// appended.
	ErrTooLarge = errors.New("coordinator: the records do not fit into a batch")
)

// Record is a record of a coordinator's partition. A nil Value is a tombstone.
type Record struct {
	Key, Value []byte
	// Charge is stored in a header. It is zero if the record has none.
	Charge Charge
}

// Result is the result of an event.
type Result struct {
	// Records are appended as one batch. There may be none.
	Records []Record
	// Several allows several batches.
	Several bool
	// Lazy says that no client waits for the records, so a [LazyLog] may sync them together with the next ones.
	Lazy bool
	// Certain requires that this node is still the coordinator when Done is called with nil,
	// because its answer would be outdated otherwise. If the node is not sure, it first writes
	// Shard.Nothing, which only the coordinator can commit.
	Certain bool
	// Transaction is the transaction of the records, or nil. It requires a TransactionalShard and a
	// TransactionalLog, and excludes Several.
	Transaction *Transaction
	// Done, if set, is called once while the lock of the shard is held: with nil when the records
	// and all earlier ones are committed, or with an error. now is the time of the call, which may
	// be long after the event. Done may return another result.
	Done func(now time.Time, err error) Result
}

// Shard is the state of one partition. A lock is held during all calls.
type Shard interface {
	// Replay applies a record, during loading and after each append. at is the time of the record.
	// During loading it is the timestamp, which may come from another clock. Otherwise it is the
	// current time, so that deadlines do not depend on clock changes.
	Replay(r Record, at time.Time) error
	// Loaded is called after the whole log was replayed.
	Loaded(now time.Time) Result
	// NextDeadline returns when to call Expire next, or false.
	NextDeadline() (time.Time, bool)
	// Expire handles deadlines up to now.
	Expire(now time.Time) Result
	// Nothing returns a record that has no effect.
	Nothing() Record
	// Unload answers all waiting requests. The shard is not used afterwards.
	Unload()
}

// Transaction identifies the transaction in which records are written.
type Transaction struct {
	ProducerID int64
	Epoch      int16
	// Ended is the count that Runtime.TransactionState returned before the transaction was verified
	// with its coordinator.
	Ended uint32
}

// TransactionalShard is a [Shard] with records in transactions, which count only after a commit
// marker.
type TransactionalShard interface {
	Shard
	// ReplayInTransaction is Replay for a record of an open transaction.
	ReplayInTransaction(r Record, producerID int64, epoch int16) error
	// ReplayMarker ends the transaction of a producer, if there is one.
	ReplayMarker(producerID int64, epoch int16, commit bool)
}

// TransactionalLog is a [Log] that accepts batches in transactions.
type TransactionalLog interface {
	Log
	// AppendInTransaction is Append for a batch in a transaction. If it returns an error, it has
	// appended nothing and does not call done: the producer is fenced, or ErrTransactionEnded
	// because another transaction ended in the meantime and none is open.
	AppendInTransaction(batch []byte, ended uint32, done func(err error)) error
	// TransactionState reports whether the producer has an open transaction here in the given
	// epoch, and how many of its transactions have ended here.
	TransactionState(producerID int64, epoch int16) (open bool, ended uint32)
}

// LazyLog is a [Log] that can put off a sync. A batch is still committed only after its sync.
type LazyLog interface {
	Log
	// AppendLazily is like Append, but requests no sync until the next Append or Hurry, or until a short time has passed.
	AppendLazily(batch []byte, done func(err error))
	// Hurry begins any sync that was put off.
	Hurry()
}

// Log is the partition with the records of a shard.
type Log interface {
	// Append appends a record batch, and does not keep the slice. It calls done once when the batch
	// is committed, which means synced on every in-sync replica, or has failed. done may be called
	// on any goroutine and before Append returns. A failed batch may still be committed later.
	Append(batch []byte, done func(err error))
	// Read appends whole committed batches from offset on to dst: at most maxBytes, but at least
	// one batch if there is one.
	Read(dst []byte, offset int64, maxBytes int) ([]byte, error)
	// Offsets returns the first offset and the end of the log, including records that are not
	// committed yet.
	Offsets() (start, end int64)
	// Current reports whether this node can take for granted that no other one has replaced it as the leader of the partition.
	Current() bool
}
