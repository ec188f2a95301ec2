// Package partition defines the interface of the partitions that this broker serves. Package replica
// implements it for replicas, the broker for the metadata log. Package handler uses it.
package partition

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Partition is one replica on this broker. It is safe for concurrent use.
type Partition interface {
	// Leader returns the broker that leads the partition, or -1 without a leader, and the leader epoch.
	Leader() (id, epoch int32)

	// Validate checks the records in a batch of a client, like Kafka's LogValidator. The caller has
	// checked its header. Validate corrects the largest timestamp in place. While it waits for a buffer
	// to decompress the batch, it holds line, unless that is nil.
	Validate(batch record.Batch, line *sync.Mutex) *kerr.Error
	// Append appends one record batch. The caller has checked its header. Append verifies the
	// CRC, sets the offset and the leader epoch in place, and does not keep the batch. It blocks
	// on the write, not on the sync.
	//
	// Append calls sink exactly once, possibly before it returns: with acks 0 and 1 when the
	// leader has the batch on disk, with acks -1 when all in-sync replicas have it on disk, or at
	// the deadline with REQUEST_TIMED_OUT. A zero deadline means none.
	Append(batch []byte, acks int16, deadline time.Time, tag int, sink AppendSink)
	// AppendVerified appends a batch whose transaction the caller has verified with its coordinator.
	// It returns false and does nothing if another transaction has ended since and none is open:
	// then the caller must verify the transaction again. Otherwise it behaves like Append.
	AppendVerified(batch []byte, v Verification, acks int16, deadline time.Time, tag int, sink AppendSink) bool
	// TransactionState returns the state of a producer's transaction in this partition.
	TransactionState(producerID int64, epoch int16) storage.TransactionState
	// LeadsNewLog reports whether this replica is the leader, and its log has never had a record.
	LeadsNewLog() bool
	// Producers returns the known producers, ordered by id.
	Producers() ([]storage.Producer, *kerr.Error)

	// Read finds whole batches as a range of a log file. The caller must release the slice.
	Read(r ReadRequest) ReadResult
	// Wait registers w until more than position becomes readable in this leader epoch. Position
	// is that of a [ReadResult]. Wait may call w before it returns.
	Wait(w Waiter, position int64, leaderEpoch int32) (token uint64)
	// ReadFollower is Read for a follower that is registered with brokerEpoch. It reads up to the
	// end of the log. The request confirms that the follower has all records below its offset on
	// disk. An offset of -1 means that the follower has lost its log: the answer is
	// OFFSET_OUT_OF_RANGE with the LogStart to copy from.
	ReadFollower(r ReadRequest, replica int32, brokerEpoch int64) ReadResult
	// WaitEnd is Wait for followers: it registers w until the log grows beyond end.
	WaitEnd(w Waiter, end int64, leaderEpoch int32) (token uint64)
	// Unwait ends a registration. It ignores tokens that are 0 or no longer registered.
	Unwait(token uint64)

	// ListOffset finds an offset by time or by one of the special timestamps of ListOffsets:
	// -1 latest, -2 earliest, -3 largest timestamp, -4 earliest local, -5 latest tiered. It
	// returns the offset -1 if there is none.
	ListOffset(timestamp int64, committed bool, currentLeaderEpoch int32) (Listed, *kerr.Error)
	// EpochEnd returns the largest epoch that is not larger than epoch, and its end offset. Both
	// are -1 if the epoch is unknown (KIP-101, KIP-279).
	EpochEnd(currentLeaderEpoch, epoch int32) (found int32, end int64, err *kerr.Error)
	// DeleteBefore removes all records below offset and returns the new log start. An offset of
	// -1 stands for the high watermark. DeleteBefore does I/O.
	DeleteBefore(offset int64) (logStart int64, err *kerr.Error)
}

// Verification describes the verified transaction of a batch.
type Verification struct {
	// Ended is the value of [storage.TransactionState.Ended] before the coordinator was asked.
	Ended uint32
	// StartsAtZero reports that the transaction's first batch in each partition has the sequence number 0. That holds
	// in transaction version 2, where each transaction has its own epoch.
	StartsAtZero bool
}

// AppendSink receives the outcome of an append, exactly once. It is called on any goroutine
// without locks held and must not block. On an error all offsets except logStart are -1.
type AppendSink interface {
	Appended(tag int, err *kerr.Error, baseOffset, logAppendTime, logStart int64)
}

// Waiter waits for a partition to change. It is called on any goroutine without locks held and
// must not block. It may still be called while or shortly after Unwait returns.
type Waiter interface {
	// Readable reports how many bytes became readable since the last call, or since the position
	// with which the waiter was registered.
	Readable(bytes int64)
	// Interrupted reports that the leadership changed or ended. The registration has ended. The
	// next read returns the reason.
	Interrupted()
}

// Watched is a [Partition] that reports its next change, so that a reader need not look at it until then.
type Watched interface {
	// Watch calls w once, as soon as the high watermark or the leader epoch is not the given one, or the partition cannot be
	// read. That can be before Watch returns.
	Watch(w Watcher, highWatermark int64, leaderEpoch int32)
	// Unwatch ends that, if w is still registered.
	Unwatch(w Watcher)
}

// Watcher is told about a change before anybody else can see it. So the lock of the partition is held, and Changed must
// neither block nor use a partition.
type Watcher interface {
	Changed()
}

// ReadRequest describes a read.
type ReadRequest struct {
	Offset   int64
	MaxBytes int32
	// AtLeastOne returns the first batch even if it is larger than MaxBytes.
	AtLeastOne bool
	// CurrentLeaderEpoch is the leader epoch that the reader knows (KIP-320), or -1.
	CurrentLeaderEpoch int32
	// LastFetchedEpoch is the epoch of the record before Offset, or -1. If the log has another
	// epoch there, the result diverges.
	LastFetchedEpoch int32
	// Committed reads up to the last stable offset instead of the high watermark.
	Committed bool
	// Nearby allows a follower to answer, up to its own high watermark (KIP-392).
	Nearby bool
	// Near lists the brokers that are close to the reader (KIP-392). A leader that is not one of
	// them returns the one to read from in [ReadResult.Preferred], if any can serve the read.
	Near []int32
}

// ReadResult is the answer to a [ReadRequest]. If Err is set, only LeaderEpoch, Position and, for
// followers, LogStart are valid.
type ReadResult struct {
	Err              *kerr.Error
	Slice            storage.Slice // Size 0 if there is nothing to read
	HighWatermark    int64
	LastStableOffset int64
	LogStart         int64
	// Aborted lists the aborted transactions in Slice if the request set Committed. Readers skip
	// the batches of their producers from FirstOffset on.
	Aborted     []storage.AbortedTxn
	LeaderEpoch int32
	// Position is an argument for [Partition.Wait].
	Position int64
	// DivergingEpoch is -1 if the log of the reader agrees with this one.
	DivergingEpoch int32
	DivergingEnd   int64
	// Preferred is the broker to read from instead, or 0. If it is set, nothing was read.
	Preferred int32
	// End is the end of the log, an argument for [Partition.WaitEnd].
	End int64
	// Incomplete reports that compaction has removed tombstones or transaction markers that the
	// follower may need. It must then copy the log from its start. Removals changes with each
	// further removal.
	Incomplete bool
	Removals   int64
}

// RemovalsTag is the tagged field of a partition in a Fetch response to a follower that carries
// [ReadResult.Removals], as an int64. It is present if the result is incomplete. Kafka has no such field.
const RemovalsTag = 100

// Listed is the answer of [Partition.ListOffset]. Unknown values are -1.
type Listed struct {
	Offset      int64
	Timestamp   int64 // ms
	LeaderEpoch int32
}
