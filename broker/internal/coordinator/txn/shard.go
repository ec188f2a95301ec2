package txn

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/broker/internal/timerqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Config configures the transaction coordinator.
type Config struct {
	// MaxTimeout is transaction.max.timeout.ms.
	MaxTimeout time.Duration
	// Expiration is transactional.id.expiration.ms: unused transactional ids are removed after this
	// time.
	Expiration time.Duration
	// ExpirationCheck is transaction.remove.expired.transaction.cleanup.interval.ms.
	ExpirationCheck time.Duration
	// FirstEpoch is the epoch of a new transactional id. It is 0, except in simulations that start near [LastUsableEpoch].
	FirstEpoch int16
	// Generation identifies the cluster's latest quorum recovery. Producer IDs allocated before that recovery are fenced.
	Generation metadata.Generation
	// Room enforces max.transactional.ids.
	Room Room
	// PartitionsOf returns the number of partitions of a topic, or 0 if it is unknown. The lock of the shard is held.
	PartitionsOf func(topic string) int32
	// Prepared is called once a transaction's outcome is durable. It runs with the shard's lock held, and must not block.
	Prepared func(partition int32, p Prepared)
}

// DefaultConfig returns Kafka's defaults. The caller must set PartitionsOf and Prepared.
func DefaultConfig() Config {
	return Config{MaxTimeout: 15 * time.Minute, Expiration: 7 * 24 * time.Hour, ExpirationCheck: time.Hour}
}

// Shard holds the transactional ids of one partition of `__transaction_state`. It implements
// coordinator.Shard, and the runtime holds a lock during each call. Each request gets exactly one
// answer, through its callback.
type Shard struct {
	cfg       Config
	partition int32
	ids       map[string]*transaction
	deadlines timerqueue.Queue[*transaction]
	expireAt  time.Time // time of the next check for expired ids

	shares limit.Shares[wire.Client] // each client's use of Config.Room
}

var _ coordinator.Shard = (*Shard)(nil)

func NewShard(partition int32, cfg Config) *Shard {
	return &Shard{cfg: cfg, partition: partition, ids: map[string]*transaction{}}
}

// Loaded implements coordinator.Shard. It resumes writing markers for prepared transactions, and sets timeouts for
// open transactions.
func (s *Shard) Loaded(now time.Time) coordinator.Result {
	s.expireAt = now.Add(s.cfg.ExpirationCheck)
	for _, id := range slices.Sorted(maps.Keys(s.ids)) {
		switch t := s.ids[id]; {
		case t.state.preparing():
			s.cfg.Prepared(s.partition, t.prepared())
		case t.state == Ongoing && s.predatesRecovery(t.producerID):
			s.deadlines.Set(&t.due, now) // its producer is fenced, so it can only be aborted
		case t.state == Ongoing:
			// Clamp the time left to between 0 and the timeout, because the start time may come from another coordinator's clock
			// or predate a clock change.
			left := time.Duration(t.started-now.UnixMilli())*time.Millisecond + t.timeout
			s.deadlines.Set(&t.due, now.Add(min(max(left, 0), t.timeout)))
		}
	}
	return coordinator.Result{}
}

// Unload implements coordinator.Shard. It does nothing, because this shard never parks requests.
func (s *Shard) Unload() {}

// Nothing returns the no-op record that coordinator.Shard requires: a tombstone for a transactional ID that can't
// exist.
func (s *Shard) Nothing() coordinator.Record { return coordinator.Record{Key: recordKey("")} }

// NextDeadline implements coordinator.Shard.
func (s *Shard) NextDeadline() (time.Time, bool) {
	next := s.deadlines.Earlier(s.expireAt)
	return next, !next.IsZero()
}

// Expire implements coordinator.Shard. Each call either aborts one timed-out transaction and fences its producer, or
// removes expired transactional IDs.
func (s *Shard) Expire(now time.Time) coordinator.Result {
	for first := s.deadlines.First(); first != nil && !first.At.After(now); first = s.deadlines.First() {
		if first.Value.state == Ongoing {
			return s.fence(first.Value, keepsOwner, now, func(*kerr.Error) {})
		}
		first.Value.listing = listing{}
		s.deadlines.Remove(first)
	}
	if s.expireAt.After(now) {
		return coordinator.Result{}
	}
	s.expireAt = now.Add(s.cfg.ExpirationCheck)
	var idle []coordinator.Record
	limit := now.Add(-s.cfg.Expiration).UnixMilli()
	for _, id := range slices.Sorted(maps.Keys(s.ids)) {
		if t := s.ids[id]; t.idle() && t.updated <= limit {
			idle = append(idle, coordinator.Record{Key: recordKey(id)})
		}
	}
	return coordinator.Result{Records: idle, Several: true}
}

// say responds with err once all earlier records are committed and this node is known to still be the coordinator.
// Many errors are fatal to producers, so a stale coordinator must not send them.
func say(answer func(*kerr.Error), err *kerr.Error) coordinator.Result {
	return coordinator.Result{Certain: true, Done: func(_ time.Time, failed error) coordinator.Result {
		if failed != nil {
			err = errorOf(failed)
		}
		answer(err)
		return coordinator.Result{}
	}}
}

// record writes the new state of a transactional id and answers when it is committed.
func record(t transaction, answer func(*kerr.Error)) coordinator.Result {
	result := say(answer, nil)
	result.Records = []coordinator.Record{t.record()}
	return result
}

// prepare writes t's Prepare record, and calls Config.Prepared once the record is committed.
func (s *Shard) prepare(t transaction, answer func(*kerr.Error)) coordinator.Result {
	p := t.prepared()
	return record(t, func(err *kerr.Error) {
		if err == nil {
			s.cfg.Prepared(s.partition, p)
		}
		answer(err)
	})
}

// ownership says who may use a transactional id after the coordinator has aborted its transaction.
type ownership int

const (
	// keepsOwner lets a V2 producer learn the new epoch and continue, for example after a timeout.
	keepsOwner ownership = iota
	// changesOwner fences the producer for good. Otherwise it could begin another transaction before each of its
	// successor's retries, and the successor would never start.
	changesOwner
)

// fence aborts an open transaction and increases the epoch, so that its producer can append nothing
// more.
func (s *Shard) fence(t *transaction, outcome ownership, now time.Time, answer func(*kerr.Error)) coordinator.Result {
	next := t.with(PrepareAbort, now)
	next.partitions = t.members()
	next.raiseEpoch()
	next.resumable = outcome == keepsOwner && t.version >= V2
	return s.prepare(next, answer)
}

// errorOf returns Kafka's error code for a failed append.
func errorOf(err error) *kerr.Error {
	var code *kerr.Error
	switch {
	case errors.Is(err, coordinator.ErrTooLarge):
		return kerr.UnknownServerError
	case !errors.As(err, &code):
		return kerr.NotCoordinator
	}
	switch code {
	case kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend, kerr.UnknownTopicOrPartition, kerr.RequestTimedOut:
		return kerr.CoordinatorNotAvailable
	}
	return kerr.NotCoordinator
}
