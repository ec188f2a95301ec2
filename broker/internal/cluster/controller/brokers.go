package controller

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// wake renews all broker sessions if the controller was suspended long enough to have missed heartbeats.
func (c *Controller) wake(now time.Time) {
	if asleep := now.Sub(c.now); !c.now.IsZero() && asleep > c.cfg.Session/2 {
		for _, s := range c.sessions {
			s.deadline = now.Add(c.cfg.Session)
		}
	}
	c.now = now
}

// NextDeadline returns when the next Tick is due, or the zero time if none is needed. While there are sessions, ticks
// are frequent enough for the controller to notice that it was suspended. Otherwise it would blame the brokers for
// the missed heartbeats and fence them.
func (c *Controller) NextDeadline() time.Time {
	var deadlines []time.Time
	for _, s := range c.sessions {
		deadlines = append(deadlines, s.deadline)
	}
	if c.active && c.cfg.Imbalance.Check > 0 {
		deadlines = append(deadlines, c.balanced.Add(c.cfg.Imbalance.Check))
	}
	if c.active && c.cfg.HealAfter > 0 {
		deadlines = append(deadlines, c.healing.checked.Add(healCheck))
	}
	if check := c.nextSpreadCheck(); !check.IsZero() {
		deadlines = append(deadlines, check)
	}
	if len(deadlines) == 0 {
		return time.Time{}
	}
	awake := c.now.Add(c.cfg.Session / 4)
	return slices.MinFunc(append(deadlines, awake), time.Time.Compare)
}

// rebalance makes preferred replicas the leaders again, if it is time for the next check.
func (c *Controller) rebalance() {
	if !c.active || c.cfg.Imbalance.Check <= 0 || c.now.Sub(c.balanced) < c.cfg.Imbalance.Check {
		return
	}
	c.balanced = c.now
	c.propose(c.balance())
}

// expire fences the brokers whose session has ended.
func (c *Controller) expire() {
	if !c.active {
		return
	}
	for _, id := range slices.Sorted(maps.Keys(c.sessions)) {
		if s := c.sessions[id]; c.now.Before(s.deadline) {
			continue
		}
		delete(c.sessions, id)
		if b, ok := c.image.Broker(id); ok && !b.Fenced {
			c.fence(b)
		}
	}
}

// brokerGone fences a broker that has died.
func (c *Controller) brokerGone(e BrokerGone) {
	if !c.active { // the controller resigned while the broker was being probed
		return
	}
	b, known := c.image.Broker(e.Broker)
	s := c.sessions[e.Broker]
	heardSince := s != nil && s.last.After(e.Since)
	if !known || b.Fenced || b.Epoch != e.BrokerEpoch || heardSince {
		return
	}
	delete(c.sessions, e.Broker)
	c.fence(b)
}

func (c *Controller) registerBroker(request *kmsg.BrokerRegistrationRequest, response *kmsg.BrokerRegistrationResponse) *kerr.Error {
	next := registeredBroker(request)
	b, known := c.image.Broker(next.ID)
	s := c.sessions[next.ID]
	switch {
	case next.ID < 0:
		return kerr.InvalidRequest
	case request.ClusterID != "" && request.ClusterID != c.image.ClusterID():
		return kerr.InconsistentClusterID
	case next.Features != nil && !supportsAll(next.Features, c.image):
		return kerr.UnsupportedVersion
	case known && b.Incarnation == next.Incarnation: // the response was lost, and the same process asks again
		response.BrokerEpoch = b.Epoch
		return nil
	case known && s != nil && s.heard && c.now.Before(s.deadline) && !succeeds(b, next, request.PreviousBrokerEpoch):
		return kerr.DuplicateBrokerRegistration
	}
	left := logsKept
	switch {
	case !known: // a new broker has no replicas to lose
	case next.Directory != b.Directory && !b.Directory.IsZero(): // oldLowerVersion recorded no directory
		left = logsLost
	case request.PreviousBrokerEpoch < b.LogsEpoch || request.PreviousBrokerEpoch > b.Epoch || shutdownOf(request) == CrashWithoutSync:
		left = logsDoubtful
	case shutdownOf(request) == Crash:
		left = logsUnverified
	}
	// Propose the registration last, because this controller may fail between two proposals. By the time the broker sees
	// its registration in the metadata, it must no longer be the leader of a log that it may have lost.
	if known && !b.Fenced {
		c.propose([]metadata.Change{&metadata.BrokerFenceChange{ID: b.ID, Epoch: b.Epoch, Fenced: true}})
	}
	c.propose(c.deactivate(next.ID, left))
	next.Epoch = c.image.NextBrokerEpoch()
	next.Fenced = true
	c.propose([]metadata.Change{next.Change()})
	if !known { // a larger cluster may have a higher default replication factor
		c.noteTooFewReplicas(c.image.Topics())
	}
	s = &session{epoch: next.Epoch, deadline: c.now.Add(c.cfg.Session), heard: true, last: c.now, registered: -1, shutdown: -1}
	c.sessions[next.ID] = s
	c.afterCommit(func(image *metadata.Image) { s.registered = image.Offset() })
	response.BrokerEpoch = next.Epoch
	return nil
}

// succeeds reports whether next is a restart of the process that registered as b. That is the case if next uses the
// same data directory and found b's epoch stored in it. Only one process can open the directory, so the old process
// must have exited.
func succeeds(b *metadata.Broker, next *metadata.Broker, previousEpoch int64) bool {
	return !next.Directory.IsZero() && next.Directory == b.Directory && previousEpoch == b.Epoch
}

// registered returns the broker with the given ID, or an error if it is not currently registered with this epoch.
func (c *Controller) registered(id int32, epoch int64) (*metadata.Broker, *kerr.Error) {
	b, known := c.image.Broker(id)
	if !known || b.Epoch != epoch {
		return nil, kerr.StaleBrokerEpoch
	}
	return b, nil
}

func (c *Controller) heartbeat(request *kmsg.BrokerHeartbeatRequest, response *kmsg.BrokerHeartbeatResponse) *kerr.Error {
	b, err := c.registered(request.BrokerID, request.BrokerEpoch)
	if err != nil {
		return err
	}
	reports, err := listOf[LogReport](&request.UnknownTags, logReportsTag)
	if err != nil {
		return err
	}
	starts, err := LogStarts(&request.UnknownTags)
	if err != nil {
		return err
	}
	measured, err := reportedDisk(request)
	if err != nil {
		return err
	}
	s := c.sessions[b.ID]
	if s == nil { // the broker was fenced because it was silent, or an earlier controller registered it
		s = &session{epoch: b.Epoch, registered: c.image.Offset(), shutdown: -1}
		c.sessions[b.ID] = s
	}
	s.deadline = c.now.Add(c.cfg.Session)
	s.heard = true
	s.last = c.now
	if measured != nil {
		s.disk = measured
	}
	c.takeReports(b.ID, s, reports, starts) // must happen before unfencing, which lets the broker be elected
	if request.WantShutdown {
		response.IsCaughtUp = true
		response.ShouldShutdown = c.shutDown(b, s, request)
		response.IsFenced = response.ShouldShutdown
		return nil
	}
	caughtUp := s.registered >= 0 && request.CurrentMetadataOffset >= s.registered
	switch {
	case request.WantFence && !b.Fenced:
		c.fence(b)
	case !request.WantFence && b.Fenced && !b.ControlledShutdown && caughtUp:
		c.propose([]metadata.Change{&metadata.BrokerFenceChange{ID: b.ID, Epoch: b.Epoch}})
		c.propose(c.activate(b.ID))
		if c.holdsNothing(b.ID) {
			c.note(BrokerHoldsNothing{b.ID})
		}
	}
	setList(&response.UnknownTags, logStartsTag, c.compareLogs(b.ID, s, reports))
	response.IsCaughtUp = caughtUp
	response.IsFenced = !c.image.Alive(b.ID)
	return nil
}

// shutDown advances a controlled shutdown and reports whether the broker may now exit. The first call hands
// leadership of its partitions to other brokers. The broker may exit once it has applied that change, or once it is
// fenced. A broker that asks to be fenced isn't kept waiting: its disk may hang, so it might never apply the change.
func (c *Controller) shutDown(b *metadata.Broker, s *session, request *kmsg.BrokerHeartbeatRequest) bool {
	if !b.Fenced && !b.ControlledShutdown {
		c.propose([]metadata.Change{&metadata.BrokerFenceChange{ID: b.ID, Epoch: b.Epoch, ControlledShutdown: true}})
		c.propose(c.deactivate(b.ID, logsKept))
		c.afterCommit(func(image *metadata.Image) { s.shutdown = image.Offset() })
		return false
	}
	if b.ControlledShutdown && s.shutdown < 0 && c.settled == c.proposed {
		s.shutdown = c.image.Offset() // a previous controller already moved leadership off the broker
	}
	handoverUnseen := b.ControlledShutdown && (s.shutdown < 0 || request.CurrentMetadataOffset < s.shutdown)
	if !b.Fenced && handoverUnseen && !request.WantFence {
		return false
	}
	if !b.Fenced {
		c.fence(b)
	}
	delete(c.sessions, b.ID)
	return true
}

// unregisterBroker removes a broker from the cluster. It also removes the broker from every ISR, because a broker
// that later registers with the same ID may have different logs.
func (c *Controller) unregisterBroker(request *kmsg.UnregisterBrokerRequest, _ *kmsg.UnregisterBrokerResponse) *kerr.Error {
	id := request.BrokerID
	if _, known := c.image.Broker(id); !known {
		return kerr.BrokerIDNotRegistered
	}
	delete(c.sessions, id)
	changes := []metadata.Change{&metadata.BrokerRemovedChange{ID: id}}
	if _, cordoned := c.image.BrokerConfig(id)[metadata.CordonedLogDirs]; cordoned {
		// The broker was cordoned for its removal. Lift the cordon, so that a new broker with this ID can receive replicas.
		changes = append(changes, &metadata.ConfigChange{Resource: metadata.BrokerResource, Name: strconv.Itoa(int(id)), Key: metadata.CordonedLogDirs})
	}
	c.propose(changes)
	c.propose(c.deactivate(id, logsDoubtful))
	return nil
}

func (c *Controller) allocateProducerIDs(request *kmsg.AllocateProducerIDsRequest, response *kmsg.AllocateProducerIDsResponse) *kerr.Error {
	b, err := c.registered(request.BrokerID, request.BrokerEpoch)
	if err != nil {
		return err
	}
	response.ProducerIDStart = max(c.image.NextProducerID(), c.cfg.FirstProducerID)
	response.ProducerIDLen = producerIDBlock
	c.propose([]metadata.Change{&metadata.ProducerIDsChange{Broker: b.ID, BrokerEpoch: b.Epoch, Next: response.ProducerIDStart + producerIDBlock}})
	return nil
}
