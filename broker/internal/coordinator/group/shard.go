package group

import (
	"cmp"
	"errors"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/broker/internal/timerqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Shard holds the groups of one partition. It implements coordinator.Shard, and the runtime holds a
// lock during each call. Each request gets exactly one response, through its callback.
type Shard struct {
	cfg       Config
	groups    map[string]*group
	deadlines timerqueue.Queue[*group]
	// accounts tracks each group's use of Config.Room. An account is opened just before its group is created.
	accounts map[string]account
	// transactions holds the open transactions by producer id.
	transactions map[int64]*transaction
	// offsetsReplayed counts the offset records replayed so far. It is used to number them in log order.
	offsetsReplayed int64
	// live is set once loading has finished. From then on, Replay only sees records that this shard has just produced.
	live bool
	// unloaded is set by Unload. Requests must not be parked after that, because nothing would answer them.
	unloaded bool
	// retentionAt is the time of the next check for expired offsets.
	retentionAt time.Time
}

var _ coordinator.Shard = (*Shard)(nil)

func NewShard(cfg Config) *Shard {
	return &Shard{cfg: cfg, groups: map[string]*group{}, accounts: map[string]account{}, transactions: map[int64]*transaction{}}
}

// errorOf returns Kafka's error code for a failed append.
func errorOf(err error) *kerr.Error {
	if err == nil {
		return nil
	}
	if errors.Is(err, coordinator.ErrTooLarge) {
		return kerr.UnknownServerError // like Kafka; OffsetCommit has its own error
	}
	if errors.Is(err, coordinator.ErrTransactionEnded) {
		return kerr.CoordinatorLoadInProgress // the client retries, and the transaction is verified again
	}
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		switch code {
		case kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend, kerr.UnknownTopicOrPartition, kerr.RequestTimedOut:
			return kerr.CoordinatorNotAvailable
		case kerr.NotLeaderForPartition, kerr.KafkaStorageError:
			return kerr.NotCoordinator
		}
		return code
	}
	return kerr.NotCoordinator
}

// done returns a Result.Done function that passes the append's error code to respond.
func done(respond func(*kerr.Error)) func(time.Time, error) coordinator.Result {
	return func(_ time.Time, err error) coordinator.Result {
		respond(errorOf(err))
		return coordinator.Result{}
	}
}

// refused responds with err. FENCED_INSTANCE_ID and UNRELEASED_INSTANCE_ID are fatal to a client, so they are only
// sent after confirming that this node is still the coordinator. A stale coordinator might know only the member's
// predecessor, and would fence the wrong client.
func refused(err *kerr.Error, respond func(*kerr.Error)) coordinator.Result {
	if code := wire.Code(err); code != kerr.FencedInstanceID.Code && code != kerr.UnreleasedInstanceID.Code {
		respond(err)
		return coordinator.Result{}
	}
	return certainly(err, respond)
}

// certainly responds with err once the state that it is based on is committed, and this node is known to still be the
// coordinator.
func certainly(err *kerr.Error, respond func(*kerr.Error)) coordinator.Result {
	return coordinator.Result{Certain: true, Done: done(func(failed *kerr.Error) { respond(cmp.Or(failed, err)) })}
}

// schedule recomputes the group's next deadline by scanning all members. Call it after any event that could move the
// deadline earlier.
func (s *Shard) schedule(g *group) {
	if next := g.nextDeadline(); next.IsZero() {
		s.deadlines.Remove(&g.due)
	} else {
		s.deadlines.Set(&g.due, next)
	}
	s.forget(g)
}

// sooner makes sure that the group's timer fires no later than the given time. Unlike schedule, it doesn't scan the
// members.
func (s *Shard) sooner(g *group, at time.Time) {
	if !s.deadlines.Has(&g.due) || at.Before(g.due.At) {
		s.deadlines.Set(&g.due, at)
	}
}

// heard renews a member's session. This can move the group's deadline earlier, because a new member's session may be
// shorter than its join timeout. A deadline that moves later is recomputed when the timer fires.
func (s *Shard) heard(g *group, m *member, now time.Time) {
	m.heard(now)
	s.sooner(g, m.expires)
}

// Nothing returns the no-op record that coordinator.Shard requires: a tombstone for an offset that can't exist.
func (s *Shard) Nothing() coordinator.Record {
	return coordinator.Record{Key: offsetKey("", metadata.TopicPartition{})}
}

// NextDeadline implements coordinator.Shard.
func (s *Shard) NextDeadline() (time.Time, bool) {
	next := s.deadlines.Earlier(s.retentionAt)
	return next, !next.IsZero()
}

// Expire implements coordinator.Shard. Each call returns at most one result. The runtime calls it
// again for the rest.
func (s *Shard) Expire(now time.Time) coordinator.Result {
	for first := s.deadlines.First(); first != nil && !first.At.After(now); first = s.deadlines.First() {
		g := first.Value
		result := s.expireGroup(g, now)
		s.schedule(g)
		if len(result.Records) > 0 || result.Done != nil {
			return result
		}
	}
	if !s.retentionAt.IsZero() && !s.retentionAt.After(now) {
		s.retentionAt = now.Add(s.cfg.OffsetsRetentionCheck)
		return s.expireOffsets(now)
	}
	return coordinator.Result{}
}

func (s *Shard) expireGroup(g *group, now time.Time) coordinator.Result {
	if g.consumer != nil {
		return s.expireConsumers(g, now)
	}
	removed := false
	maps.DeleteFunc(g.pending, func(_ string, until time.Time) bool { return !until.After(now) })
	if !g.joinBy.IsZero() && !g.joinBy.After(now) {
		return s.joinTimeout(g, now)
	}
	if !g.syncBy.IsZero() && !g.syncBy.After(now) {
		g.syncBy = time.Time{}
		for _, m := range g.sorted() {
			if m.syncPending {
				s.removeMember(g, m, kerr.UnknownMemberID)
				removed = true
			}
		}
	}
	for _, m := range g.sorted() {
		if (!m.waiting() || m.isNew) && !m.expires.After(now) {
			s.removeMember(g, m, kerr.UnknownMemberID)
			removed = true
		}
	}
	if removed {
		return s.afterRemoval(g, now)
	}
	return s.maybeCompleteJoin(g, now)
}

// Loaded implements coordinator.Shard. It starts the sessions of all members and removes the
// offsets of deleted topics.
func (s *Shard) Loaded(now time.Time) coordinator.Result {
	for _, id := range s.sortedIDs() {
		g := s.groups[id]
		for _, m := range g.members {
			m.heard(now)
		}
		if g.consumer != nil {
			s.loadedConsumers(g, now)
		}
		s.schedule(g)
	}
	s.sweep(now)
	s.live = true
	s.retentionAt = now.Add(s.cfg.OffsetsRetentionCheck)
	return s.DeleteTopics(nil)
}

// Unload implements coordinator.Shard.
func (s *Shard) Unload() {
	for id := range s.accounts {
		s.setAccount(id, account{})
	}
	s.unloaded = true
	for _, id := range s.sortedIDs() {
		g := s.groups[id]
		for _, m := range g.sorted() {
			g.answerJoin(m, joinError(kerr.NotCoordinator, m.id))
			m.answerSync(syncError(kerr.NotCoordinator))
		}
	}
}

// group returns the group with the given ID, creating it if necessary.
func (s *Shard) group(id string) *group {
	g := s.groups[id]
	if g == nil {
		g = newGroup(id)
		s.groups[id] = g
	}
	return g
}

// validate checks that a request comes from a member of the current generation.
func (g *group) validate(memberID string, instanceID *string, generation int32) (*member, *kerr.Error) {
	if err := g.static.check(memberID, instanceID); err != nil {
		return nil, err
	}
	m := g.members[memberID]
	if m == nil {
		return nil, kerr.UnknownMemberID
	}
	if generation != g.generation {
		return nil, kerr.IllegalGeneration
	}
	return m, nil
}
