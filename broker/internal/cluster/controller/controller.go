package controller

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Config configures a Controller. All fields except Replication, TopicDefaults, Groups, Imbalance, Spread and HealAfter are required.
type Config struct {
	NodeID      int32
	Partitions  int32         // for topics created with -1 partitions (num.partitions)
	Replication int16         // default.replication.factor, or 0 if it is unset
	Session     time.Duration // a broker is fenced after this long without a heartbeat
	// RecoveryTimeout is how long an election after a crash waits for absent replicas, see comparison.go.
	RecoveryTimeout time.Duration
	NewTopicID      func() (metadata.UUID, error)
	TopicDefaults   map[string]string // keyed by topic setting name
	Groups          metadata.GroupRules
	Imbalance       Imbalance
	Spread          Spread
	// FirstProducerID is the lowest producer ID. It is 0, except in simulations that start with large IDs.
	FirstProducerID int64
	// HealAfter is how long a broker may be away before its replicas are recreated elsewhere, or 0 for no limit. See heal.go.
	HealAfter time.Duration
	Moves     Moves
}

// Moves limits the reassignments that the controller starts by itself, to heal or to spread replicas.
type Moves struct {
	AtOnce int   // partitions that move at the same time
	Rate   int64 // bytes per second that each broker copies, or 0 for no limit
}

// Imbalance configures when preferred replicas become the leaders again.
type Imbalance struct {
	Check   time.Duration // interval of the checks (leader.imbalance.check.interval.seconds), 0 for never
	Percent int32         // allowed share of partitions whose preferred replica does not lead (leader.imbalance.per.broker.percentage)
}

// producerIDBlock is the number of producer IDs allocated to a broker at a time, as in Kafka.
const producerIDBlock = 1000

// maxChanges limits the size of a proposal so that it fits in one metadata log entry. A single request stays below
// the limit, so it is applied atomically. Updating all of a broker's partitions may take several proposals.
const maxChanges = 20_000

// Controller is the active or standby controller of this node. It is not safe for
// concurrent use.
type Controller struct {
	cfg       Config
	active    bool
	epoch     int32
	clusterID metadata.UUID   // used if the cluster has no ID yet
	image     *metadata.Image // speculative: includes uncommitted proposals
	proposed  uint64          // ID of the last proposal
	settled   uint64          // ID of the last proposal that was committed or has failed
	waiting   []waiting       // sorted by proposal
	sessions  map[int32]*session
	balanced  time.Time // when leader balance was last checked
	spread    spreading
	healing   healing
	now       time.Time // time of the most recent step
	// defaults caches the result of topicDefaults. defaultsOf is the image it was computed from.
	defaults   map[string]string
	defaultsOf *metadata.Image
	out        *Effects
}

// waiting is an action deferred until a proposal commits. If the proposal fails instead, the request is refused, if there is one.
type waiting struct {
	proposal uint64
	request  Request
	commit   func(*metadata.Image)
}

// session tracks a broker's liveness on the active controller.
type session struct {
	epoch      int64
	deadline   time.Time
	heard      bool                     // this controller has heard from the broker
	last       time.Time                // time of the last heartbeat
	registered int64                    // metadata offset of the registration, -1 until it is committed
	shutdown   int64                    // metadata offset of the controlled shutdown, -1 until it is committed
	logs       map[partitionID]reported // reports from the last heartbeat
	disk       *disk                    // nil until the broker has sent a measurement
}

// New returns a controller that is not active.
func New(cfg Config) *Controller {
	return &Controller{cfg: cfg, sessions: map[int32]*session{}}
}

// Active reports whether this node is the active controller.
func (c *Controller) Active() bool { return c.active }

// Step handles an event and returns the actions that the caller must carry out. now is the event's time, and must not
// decrease between calls. The caller owns the result.
func (c *Controller) Step(now time.Time, event Event) Effects {
	var out Effects
	c.out = &out
	c.wake(now)
	switch e := event.(type) {
	case BecameLeader:
		c.becameLeader(e)
	case Resigned:
		c.resigned()
	case Committed:
		c.committed(e)
	case Failed:
		c.fail(e)
	case Tick:
		c.expire()
		c.rebalance()
		c.spreadReplicas()
		c.heal()
	case BrokerGone:
		c.brokerGone(e)
	case Request:
		c.request(e)
	default:
		panic(fmt.Sprintf("controller: event of type %T", event))
	}
	c.out = nil
	return out
}

func (c *Controller) becameLeader(e BecameLeader) {
	c.resigned()
	c.active = true
	c.epoch = e.Epoch
	c.image = e.Image
	c.clusterID = e.ClusterID
	c.balanced = c.now
	c.spread = spreading{checked: c.now}
	c.healing = healing{checked: c.now, away: map[int32]*absence{}}
	c.begin()
	c.noteTooFewReplicas(c.image.Topics())
}

// begin proposes a newly active controller's initial changes, skipping any that are already in the image. It also
// starts a session for each unfenced broker, so that a failover doesn't fence live brokers.
func (c *Controller) begin() {
	for _, b := range c.image.Brokers() {
		if !b.Fenced && c.sessions[b.ID] == nil {
			c.sessions[b.ID] = &session{epoch: b.Epoch, deadline: c.now.Add(c.cfg.Session), registered: c.image.Offset(), shutdown: -1}
		}
	}
	var changes []metadata.Change
	if id, epoch := c.image.Controller(); id != c.cfg.NodeID || epoch != c.epoch {
		changes = append(changes, &metadata.ControllerChange{ID: c.cfg.NodeID, Epoch: c.epoch})
	}
	if c.image.ClusterID() == "" {
		changes = append(changes, &metadata.ClusterChange{ID: c.clusterID.String()})
		changes = append(changes, newClusterFeatures()...)
	}
	changes = append(changes, c.minInSyncDefault()...)
	changes = append(changes, c.repairInternalTopics()...)
	changes = append(changes, c.convertOldVersion()...)
	c.propose(changes)
	c.propose(c.settle())
}

// resigned rejects all pending requests and discards the speculative image.
func (c *Controller) resigned() {
	c.failWaiting()
	c.active = false
	c.image = nil
	c.settled = c.proposed
	clear(c.sessions)
}

func (c *Controller) failWaiting() {
	for _, w := range c.waiting {
		if w.request.Body != nil {
			c.refuse(w.request, kerr.NotController)
		}
	}
	c.waiting = nil
}

func (c *Controller) fail(e Failed) {
	c.failWaiting()
	if !c.active {
		return
	}
	c.image = e.Image
	c.settled = c.proposed
	// Drop the sessions whose registration wasn't committed. Those brokers will register again.
	for _, id := range slices.Sorted(maps.Keys(c.sessions)) {
		if b, ok := c.image.Broker(id); !ok || b.Epoch != c.sessions[id].epoch {
			delete(c.sessions, id)
		}
	}
	c.begin() // the failed proposals may have included the initial changes or a broker's fencing
}

func (c *Controller) committed(e Committed) {
	if !c.active {
		return
	}
	c.settled = max(c.settled, e.Proposal)
	if c.settled == c.proposed {
		c.image = e.Image // the contents are equal, and switching frees the speculative copy
	}
	n := 0
	for ; n < len(c.waiting) && c.waiting[n].proposal <= e.Proposal; n++ {
		c.waiting[n].commit(e.Image)
	}
	c.waiting = slices.Delete(c.waiting, 0, n)
}

// note adds a notice to this step's effects, for the caller of Step to log.
func (c *Controller) note(n Notice) { c.out.Notices = append(c.out.Notices, n) }

// propose adds changes to the speculative image and to the proposals of this step.
func (c *Controller) propose(changes []metadata.Change) {
	c.noteConfigsWithoutEffect(changes)
	c.noteUncleanElections(changes)
	for part := range slices.Chunk(changes, maxChanges) {
		c.speculate(part)
		c.proposed++
		c.out.Proposals = append(c.out.Proposals, Proposal{ID: c.proposed, Changes: part})
	}
}

// speculate applies changes to the speculative image only.
func (c *Controller) speculate(changes []metadata.Change) {
	image, _, err := c.image.Apply(c.image.Offset(), c.epoch, changes)
	if err != nil {
		// The changes were derived from this very image, so a failure is a bug.
		panic(fmt.Sprintf("controller: own changes do not apply: %v", err))
	}
	c.image = image
}

// afterCommit calls f with the resulting image once all proposals so far are committed. If one of them fails, f is
// never called.
func (c *Controller) afterCommit(f func(*metadata.Image)) { c.whenCommitted(waiting{commit: f}) }

func (c *Controller) whenCommitted(w waiting) {
	w.proposal = c.proposed
	if c.settled == c.proposed {
		w.commit(c.image)
		return
	}
	c.waiting = append(c.waiting, w)
}
