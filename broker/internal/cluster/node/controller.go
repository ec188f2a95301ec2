package node

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/broker/internal/workqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// maxEntryBytes limits the size of an entry that combines several proposals.
const maxEntryBytes = 4 << 20

// ControllerConfig configures a [Controller].
type ControllerConfig struct {
	scheduling.Runtime
	Core   *controller.Controller
	Log    *MetadataLog
	Random io.Reader
	Logger zerolog.Logger
	// ClusterID returns the ID that the cluster was formed with. If it is empty, the first active controller generates
	// one.
	ClusterID func() string
	// Activated is called after this node became the active controller. It must not block.
	Activated func()
}

// Proposer is the part of the quorum's API that a [Controller] needs.
type Proposer interface {
	Propose(epoch int32, value []byte, done func(offset int64, err error))
	Confirm(epoch int32, done func(error))
}

// Controller drives the controller state machine: it feeds it events one at a time and commits its proposals. Only
// one log entry is in flight at a time. Proposals made in the meantime are batched into the next entry, so that many
// requests share an fsync. If an entry fails, all later proposals are dropped.
type Controller struct {
	cfg    ControllerConfig
	quorum Proposer // set before this node leads
	events workqueue.Queue
	active atomic.Bool

	uncleanElections    atomic.Int64
	lastUncleanElection atomic.Pointer[time.Time]

	// The following fields are accessed only from the events queue.
	waiting    map[uint64]pendingRequest
	lastID     uint64
	proposals  []controller.Proposal
	inFlight   bool
	generation int // incremented on each leader change, so that stale results can be ignored
	epoch      int32
	alarm      time.Time   // time of the next Tick, or zero
	stopAlarm  func() bool // nil before the first alarm
}

type pendingRequest struct {
	body kmsg.Request
	done func(kmsg.Response)
}

// NewController returns a controller that is not active.
func NewController(cfg ControllerConfig) *Controller {
	c := &Controller{cfg: cfg, waiting: map[uint64]pendingRequest{}}
	c.events.Go = cfg.Go
	c.events.Settle = c.settleEvents
	return c
}

// Active reports whether this node is the active controller.
func (c *Controller) Active() bool { return c.active.Load() }

// settleEvents runs after each batch of events.
func (c *Controller) settleEvents() {
	c.propose()
	c.setAlarm()
	if active := c.cfg.Core.Active(); c.active.Swap(active) != active && active {
		c.cfg.Activated()
	}
}

// setAlarm schedules a Tick for the state machine's next deadline. An early Tick is harmless.
func (c *Controller) setAlarm() {
	deadline := c.cfg.Core.NextDeadline()
	if deadline.IsZero() || (!c.alarm.IsZero() && !deadline.Before(c.alarm)) {
		return
	}
	if c.stopAlarm != nil {
		c.stopAlarm()
	}
	c.alarm = deadline
	c.stopAlarm = c.cfg.AfterFunc(deadline.Sub(c.cfg.Now()), func() {
		c.events.Put(func() {
			c.alarm = time.Time{}
			c.step(controller.Tick{})
		})
	})
}

// LeaderChanged must be called when the leader of the metadata log changes.
func (c *Controller) LeaderChanged(self bool, epoch int32, image *metadata.Image) {
	event := controller.Event(controller.Resigned{})
	if self {
		id, err := c.newClusterID()
		if err != nil {
			c.cfg.Logger.Error().Err(err).Msg("cannot create a cluster ID, so this node will not become the active controller")
			return
		}
		event = controller.BecameLeader{Epoch: epoch, Image: image, ClusterID: id}
	}
	c.events.Put(func() {
		// Proposals made before the leader change are no longer valid.
		c.proposals = nil
		c.inFlight = false
		c.epoch = epoch
		c.generation++
		c.step(event)
	})
}

// newClusterID returns the cluster ID to use if the metadata log doesn't contain one yet.
func (c *Controller) newClusterID() (metadata.UUID, error) {
	if id := c.cfg.ClusterID(); id != "" {
		return metadata.ParseUUID(id)
	}
	return metadata.NewUUID(c.cfg.Random)
}

// Submit passes a request to the controller. It calls done exactly once. done must not block.
func (c *Controller) Submit(request kmsg.Request, done func(kmsg.Response)) {
	if !c.events.Put(func() {
		c.lastID++
		c.waiting[c.lastID] = pendingRequest{request, done}
		c.step(controller.Request{ID: c.lastID, Body: request})
	}) {
		done(wire.Refuse(request, kerr.NotController))
	}
}

// BrokerGone tells the controller that a broker's process has died.
func (c *Controller) BrokerGone(e controller.BrokerGone) { c.events.Put(func() { c.step(e) }) }

// Close rejects all pending and future requests.
func (c *Controller) Close() {
	c.events.Close(func() { c.step(controller.Resigned{}) })
}

func (c *Controller) step(e controller.Event) {
	fx := c.cfg.Core.Step(c.cfg.Now(), e)
	c.proposals = append(c.proposals, fx.Proposals...)
	for _, n := range fx.Notices {
		c.notice(n)
	}
	for _, a := range fx.Answers {
		r := c.waiting[a.ID]
		delete(c.waiting, a.ID)
		if a.Confirm {
			c.confirm(r, a.Response)
		} else {
			r.done(a.Response)
		}
	}
}

// confirm sends a response after the quorum has confirmed that this node still leads.
func (c *Controller) confirm(r pendingRequest, response kmsg.Response) {
	c.quorum.Confirm(c.epoch, func(err error) {
		if err != nil {
			response = wire.Refuse(r.body, kerr.NotController)
		}
		if !c.events.Put(func() { r.done(response) }) {
			r.done(response)
		}
	})
}

// UncleanElections returns how often this node has elected a leader that may lack committed records.
func (c *Controller) UncleanElections() int64 { return c.uncleanElections.Load() }

// LastUncleanElection returns the time of this node's last unclean election, if there has been one since it started.
func (c *Controller) LastUncleanElection() (at time.Time, ok bool) {
	if last := c.lastUncleanElection.Load(); last != nil {
		return *last, true
	}
	return time.Time{}, false
}

// firstNames returns the names of the first ten partitions, for use in a log message.
func firstNames(partitions []metadata.TopicPartition) (names []string) {
	for _, p := range partitions[:min(len(partitions), 10)] {
		names = append(names, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
	}
	return names
}

// notice logs events that operators want to know about.
func (c *Controller) notice(n controller.Notice) {
	switch n := n.(type) {
	case controller.BrokerHoldsNothing:
		c.cfg.Logger.Info().Int32("broker", n.Broker).
			Msg("a broker has no replicas. Move some with `leat cluster rebalance --run`, or set auto.partition.rebalance.enable")
	case controller.RebalanceBegun:
		c.cfg.Logger.Info().Int("partitions", n.Partitions).Int("copies", n.Copies).Msg("moving replicas to balance the brokers")
	case controller.TooFewReplicas:
		c.cfg.Logger.Warn().Int("topics", len(n.Topics)).Strs("first", n.Topics[:min(len(n.Topics), 10)]).
			Msgf("topics have fewer replicas than the default. Add replicas with `leat topic alter TOPIC --replication-factor %d`", n.Default)
	case controller.LogsCompared:
		c.cfg.Logger.Info().Int("partitions", n.Partitions).Msg("compared the logs of crashed replicas and elected the most complete one as leader")
	case controller.UncleanElections:
		c.lastUncleanElection.Store(new(c.cfg.Now()))
		c.uncleanElections.Add(int64(len(n.Partitions)))
		c.cfg.Logger.Error().Int("partitions", len(n.Partitions)).Strs("first", firstNames(n.Partitions)).
			Msg("unclean election: the new leaders may lack committed records. Start the absent brokers with their disks. " +
				"They will save and report any records that the new leaders are missing")
	case controller.ElectionsStuck:
		c.cfg.Logger.Error().Int("partitions", len(n.Partitions)).Strs("first", firstNames(n.Partitions)).Ints32("absent", n.Absent).
			Msg("partitions have no leader, because the replicas that are back may have lost records. Start the absent brokers, " +
				"or accept a possible loss with `leat partition elect --unclean TOPIC PARTITION`")
	case controller.HealingBegun:
		c.cfg.Logger.Warn().Int32("broker", n.Broker).Int("partitions", len(n.Partitions)).Strs("first", firstNames(n.Partitions)).
			Msg("a broker has been away for too long. Recreating its replicas on other brokers: `leat cluster moves` shows the progress")
	case controller.HealingBlocked:
		c.cfg.Logger.Error().Int32("broker", n.Broker).Msg("cannot recreate the replicas of a broker that is away, because " + string(n.Obstacle))
	case controller.Healed:
		c.cfg.Logger.Info().Int32("broker", n.Broker).Msg("a broker that is away has no replicas left")
	case controller.MovesCancelled:
		c.cfg.Logger.Warn().Int32("broker", n.Broker).Int("partitions", len(n.Partitions)).Strs("first", firstNames(n.Partitions)).
			Msg("cancelled the moves to a broker that has been away for too long. The partitions keep their previous replicas")
	case controller.RebalanceEnded:
		c.cfg.Logger.Info().Msg("the brokers are balanced")
	case controller.InternalTopicRepaired:
		c.cfg.Logger.Warn().Str("topic", n.Topic).
			Msg("an internal topic's cleanup.policy is reset to compact. Retention may already have deleted the offsets of idle groups")
	case controller.ConfigWithoutEffect:
		c.cfg.Logger.Warn().Str("resource", string(n.Resource)).Str("name", n.Name).Str("setting", n.Key).
			Msg("a setting is stored, but has no effect: " + n.Reason)
	}
}

// propose writes the next proposals as one entry, unless an entry is being committed.
func (c *Controller) propose() {
	if c.inFlight || len(c.proposals) == 0 {
		return
	}
	var changes []metadata.Change
	size, n := 0, 0
	for ; n < len(c.proposals); n++ {
		size += len(metadata.Encode(c.proposals[n].Changes))
		if n > 0 && size > maxEntryBytes {
			break
		}
		changes = append(changes, c.proposals[n].Changes...)
	}
	last := c.proposals[n-1].ID
	generation := c.generation
	c.proposals = c.proposals[n:]
	c.inFlight = true
	c.quorum.Propose(c.epoch, metadata.Encode(changes), func(offset int64, err error) {
		image := c.cfg.Log.Image()
		settle := func() { c.events.Put(func() { c.settle(generation, last, image, err) }) }
		if err != nil {
			settle()
			return
		}
		c.cfg.Log.WhenPublished(offset, settle)
	})
}

// settle tells the state machine whether an entry was committed.
func (c *Controller) settle(generation int, last uint64, image *metadata.Image, err error) {
	if generation != c.generation {
		return
	}
	c.inFlight = false
	if err == nil {
		c.step(controller.Committed{Proposal: last, Image: image})
		return
	}
	c.proposals = nil
	event := c.cfg.Logger.Warn()
	if errors.Is(err, quorum.ErrClosed) {
		event = c.cfg.Logger.Debug()
	}
	event.Err(err).Msg("a metadata change was not committed. Clients will retry")
	c.step(controller.Failed{Image: image})
}
