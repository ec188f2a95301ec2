package txn

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/timerqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// State is the state of a transactional ID. The numeric values are stored in records.
type State int8

const (
	Empty          State = 0
	Ongoing        State = 1
	PrepareCommit  State = 2
	PrepareAbort   State = 3
	CompleteCommit State = 4
	CompleteAbort  State = 5
)

// String returns Kafka's name for the state.
func (s State) String() string { return kmsg.TransactionState(s).String() }

// preparing reports whether the outcome is decided and the markers are being written.
func (s State) preparing() bool { return s == PrepareCommit || s == PrepareAbort }

// Versions of the transaction protocol.
const (
	// V1 keeps the epoch of the producer when a transaction ends.
	V1 int16 = 0
	// V2 bumps the producer's epoch whenever a transaction ends (transaction.version 2).
	V2 int16 = 2
)

// transaction is the state of a transactional ID: its producer and its current transaction. Replay replaces all
// durable fields at once.
type transaction struct {
	id         string
	producerID int64
	epoch      int16
	previousID int64 // the last producer id before this one, or -1
	nextID     int64 // the producer id after this transaction, or -1 if it does not change
	timeout    time.Duration
	state      State
	version    int16        // the client's protocol version; in a Prepare state, V2 means that the epoch was bumped
	partitions partitionSet // while Ongoing, may include partitions that haven't joined; see listing.go
	started    int64        // when the transaction began, in Unix milliseconds, or -1 if there is none
	updated    int64        // time of the last state change, in Unix milliseconds

	// resumable is set if a producer that still uses the previous epoch remains the ID's owner. Such a producer has
	// missed the last epoch bump, for example because a response was lost. It learns the current epoch when it calls
	// InitProducerID or aborts.
	resumable bool
	// client is the client that created the ID, and whose share the ID counts against. See makeRoom.
	client wire.Client

	listing

	due timerqueue.Item[*transaction] // when the transaction times out or listing.usual expires, on the monotonic clock
}

// with returns a copy of t in the given state. The caller may modify the copy before writing it to the log.
func (t *transaction) with(state State, now time.Time) transaction {
	next := *t
	// The update time tells a producer's transactions apart (see Prepared.Decided), so it must increase even if the clock
	// is set back.
	next.state = state
	next.updated = max(now.UnixMilli(), t.updated+1)
	return next
}

// includes reports whether a partition is part of the open transaction.
func (t *transaction) includes(p metadata.TopicPartition) bool {
	_, joined := t.joined[p]
	return t.lists(p) && (joined || t.joined == nil)
}

func sorted(partitions partitionSet) []metadata.TopicPartition {
	return slices.SortedFunc(maps.Keys(partitions), metadata.TopicPartition.Compare)
}

// Prepared is a transaction whose outcome is durable. Write its markers, and then call Shard.Complete.
type Prepared struct {
	TransactionalID string
	ProducerID      int64
	Epoch           int16
	Commit          bool
	// Decided is when the outcome was decided, in Unix milliseconds. In protocol V1, nothing else distinguishes a
	// producer's transactions from each other.
	Decided int64
	// Raised means that Epoch has already been bumped, as in protocol V2. Records with this epoch belong to the
	// producer's next transaction, which these markers must not end (KIP-1228).
	Raised     bool
	Partitions []metadata.TopicPartition
}

func (t *transaction) prepared() Prepared {
	return Prepared{TransactionalID: t.id, ProducerID: t.producerID, Epoch: t.epoch, Commit: t.state == PrepareCommit, Decided: t.updated, Raised: t.version >= V2, Partitions: sorted(t.partitions)}
}
