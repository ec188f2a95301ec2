package txn

import (
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/timerqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// State is the state of a transactional id. The numbers are those in the records.
type State int8

const (
	Empty          State = 0
	Ongoing        State = 1
	PrepareCommit  State = 2
	PrepareAbort   State = 3
	CompleteCommit State = 4
	CompleteAbort  State = 5
)

var stateNames = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence"}

// String returns Kafka's name of the state.
func (s State) String() string {
	if s < 0 || int(s) >= len(stateNames) {
		return "Unknown"
	}
	return stateNames[s]
}

// preparing reports whether the end is decided and the markers are being written.
func (s State) preparing() bool { return s == PrepareCommit || s == PrepareAbort }

// These are the versions of the protocol.
const (
	// V1 keeps the epoch of the producer when a transaction ends.
	V1 int16 = 0
	// V2 increases it (transaction.version 2).
	V2 int16 = 2
)

// transaction is a transactional id with its producer and its open transaction. Replay replaces the
// durable part as a whole.
type transaction struct {
	id         string
	producerID int64
	epoch      int16
	previousID int64 // the last producer id before this one, or -1
	nextID     int64 // the producer id after this transaction, or -1 if it does not change
	timeout    time.Duration
	state      State
	version    int16        // of the client's protocol; in a Prepare state, V2 means that the epoch was raised
	partitions partitionSet // while it is Ongoing, they can be more than have joined, see listing.go
	started    int64        // ms, or -1 without a transaction
	updated    int64        // ms

	// resumable reports that the producer with the previous epoch still owns the transactional id. It may have missed the
	// current epoch, for example because an answer was lost, and InitProducerID or an abort will tell it.
	resumable bool
	// client has created the id. The id counts against its share, see makeRoom.
	client wire.Client

	listing

	due timerqueue.Item[*transaction] // when it is aborted or forgets listing.usual, by a monotonic clock
}

// with returns a copy with a new state, to be changed and written.
func (t *transaction) with(state State, now time.Time) transaction {
	next := *t
	// Each change gets a later time, even if the clock was set back, so that the time identifies a
	// decision.
	next.state = state
	next.updated = max(now.UnixMilli(), t.updated+1)
	return next
}

// includes reports whether a partition is part of the open transaction.
func (t *transaction) includes(topic string, partition int32) bool {
	p := metadata.TopicPartition{Topic: topic, Partition: partition}
	_, joined := t.joined[p]
	return t.lists(p) && (joined || t.joined == nil)
}

func sorted(partitions partitionSet) []metadata.TopicPartition {
	return slices.SortedFunc(maps.Keys(partitions), metadata.TopicPartition.Compare)
}

// Prepared is a transaction whose end is decided and durable. Write its markers, and then call
// Shard.Complete.
type Prepared struct {
	TransactionalID string
	ProducerID      int64
	Epoch           int16
	Commit          bool
	// Decided is the time of the decision in ms. With the first protocol, it is the only difference
	// between two transactions of a producer.
	Decided int64
	// Raised reports that Epoch is that of the producer's next transaction, as in the second protocol. Records with that
	// epoch belong to it, and these markers must not end it (KIP-1228).
	Raised     bool
	Partitions []metadata.TopicPartition
}

func (t *transaction) prepared() Prepared {
	return Prepared{TransactionalID: t.id, ProducerID: t.producerID, Epoch: t.epoch, Commit: t.state == PrepareCommit, Decided: t.updated, Raised: t.version >= V2, Partitions: sorted(t.partitions)}
}
