package coordinator

import (
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Router sends events to a runtime's shards, which must have type S. Its errors are Kafka's error codes.
type Router[S Shard] struct {
	*Runtime
	// TopicSize returns the partition count of the coordinator's topic, or 0 if the topic doesn't exist yet.
	TopicSize func() int32
}

// Home returns the partition that stores a group or a transactional ID.
func (r Router[S]) Home(id string) (int32, *kerr.Error) {
	if n := r.TopicSize(); n > 0 {
		return PartitionFor(id, n), nil
	}
	return -1, kerr.CoordinatorNotAvailable
}

// On runs an event on a partition's shard. It returns an error if the shard isn't available on this node.
func (r Router[S]) On(partition int32, event func(shard S, now time.Time) Result) *kerr.Error {
	return r.Do(partition, func(shard Shard, now time.Time) Result { return event(shard.(S), now) })
}

// For runs an event on the shard of a group or a transactional ID. If that isn't available on this node, it calls
// fail instead.
func (r Router[S]) For(id string, event func(shard S, now time.Time) Result, fail func(*kerr.Error)) {
	partition, err := r.Home(id)
	if err == nil {
		err = r.On(partition, event)
	}
	if err != nil {
		fail(err)
	}
}

// Each runs an event on every loaded shard of this node, in the order of their partitions. It returns
// COORDINATOR_LOAD_IN_PROGRESS if it has skipped a shard that is still loading.
func (r Router[S]) Each(event func(partition int32, shard S, now time.Time) Result) (loading *kerr.Error) {
	for _, p := range r.Partitions() {
		err := r.On(p, func(shard S, now time.Time) Result { return event(p, shard, now) })
		if err == kerr.CoordinatorLoadInProgress {
			loading = err
		}
	}
	return loading
}

// PartitionFor returns the partition that stores a group or a transactional ID. As in Kafka, this is the Java hash
// code of the ID modulo the partition count.
func PartitionFor(id string, partitions int32) int32 {
	var hash int32
	for _, unit := range utf16.Encode([]rune(id)) {
		hash = 31*hash + int32(unit)
	}
	if hash == -1<<31 {
		return 0
	}
	return max(hash, -hash) % partitions
}

// Fenced translates PRODUCER_FENCED to INVALID_PRODUCER_EPOCH for old clients, which don't know the newer code.
func Fenced(err *kerr.Error, old bool) *kerr.Error {
	if err == kerr.ProducerFenced && old {
		return kerr.InvalidProducerEpoch
	}
	return err
}
