package controller

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Event is an input to [Controller.Step]. All event types are defined in this file.
type Event interface{ event() }

// Request is a request from a client or a broker.
type Request struct {
	ID uint64 // echoed in the Answer; must be unique among pending requests
	// Body is interpreted as the API's highest version. The controller retains it until the request is answered.
	Body kmsg.Request
}

// BecameLeader reports that this node leads the metadata log and has applied everything that
// earlier leaders committed.
type BecameLeader struct {
	Epoch     int32           // the epoch in which this node leads
	Image     *metadata.Image // the metadata applied so far
	ClusterID metadata.UUID   // used if the cluster has no ID yet
}

// Resigned reports that this node no longer leads the metadata log.
type Resigned struct{}

// Committed reports that all proposals up to Proposal are committed and applied.
type Committed struct {
	Proposal uint64
	// Image includes these proposals, and possibly later ones from this controller.
	Image *metadata.Image
}

// Failed reports that a proposal couldn't be committed, and that no later proposal was attempted. The controller then
// rejects all pending requests.
type Failed struct {
	Image *metadata.Image // the metadata applied so far
}

// Tick reports that time has passed. The caller must send a Tick at [Controller.NextDeadline].
type Tick struct{}

// BrokerGone reports that a broker appears to be dead: it refuses connections or has long been unreachable, and it
// has sent nothing after the time in Since. The controller fences it immediately, unless it has registered again or
// sent a heartbeat in the meantime.
type BrokerGone struct {
	Broker      int32
	BrokerEpoch int64 // the broker's epoch when it was probed
	Since       time.Time
}

func (Request) event()      {}
func (BecameLeader) event() {}
func (Resigned) event()     {}
func (Committed) event()    {}
func (Failed) event()       {}
func (Tick) event()         {}
func (BrokerGone) event()   {}

// Effects lists the actions that the caller of Step must carry out.
type Effects struct {
	Proposals []Proposal // to commit in this order, after those of earlier steps
	Answers   []Answer   // to send now
	Notices   []Notice   // to log
}

// Proposal is an atomic set of changes. The shell may commit consecutive proposals as one entry.
type Proposal struct {
	ID      uint64 // increases with every proposal
	Changes []metadata.Change
}

// Answer is the response to the request with the same ID.
type Answer struct {
	ID       uint64
	Response kmsg.Response
	// Confirm tells the shell to hold the response until the quorum confirms that this node is still the leader. It is
	// set if the request committed nothing. A controller that was suspended may not know that it has been replaced, so
	// its response could be stale.
	Confirm bool
}

// Notice is an event that operators want to know about: one of the types below.
type Notice interface{ notice() }

type (
	// BrokerHoldsNothing reports that an active broker has no replicas although there are partitions.
	BrokerHoldsNothing struct{ Broker int32 }
	// RebalanceBegun reports that the controller has started to move replicas, see [Spread].
	RebalanceBegun struct {
		Partitions int // partitions whose replica list will change
		Copies     int // replicas that are copied
	}
	// RebalanceEnded reports that the controller has moved all replicas.
	RebalanceEnded struct{}
	// HealingBegun reports that the controller has started to recreate some replicas of a broker that is away.
	HealingBegun struct {
		Broker     int32
		Partitions []metadata.TopicPartition
	}
	// HealingBlocked reports that a broker has been away for too long, but its replicas can't be recreated.
	HealingBlocked struct {
		Broker   int32
		Obstacle Obstacle
	}
	// Healed reports that a broker that was away has no replicas left.
	Healed struct{ Broker int32 }
	// MovesCancelled reports that reassignments were cancelled because their destination has been away for too long.
	MovesCancelled struct {
		Broker     int32
		Partitions []metadata.TopicPartition
	}
	// LogsCompared reports that partitions had no eligible replica, so the replica with the most complete log was elected.
	LogsCompared struct{ Partitions int }
	// UncleanElections reports partitions whose new leader may be missing committed records.
	UncleanElections struct{ Partitions []metadata.TopicPartition }
	// ElectionsStuck reports that partitions have no leader until absent brokers return or an operator decides.
	ElectionsStuck struct {
		Partitions []metadata.TopicPartition
		Absent     []int32
	}
	// ConfigWithoutEffect reports that a client has set a non-default value for a Kafka setting that Leat ignores.
	ConfigWithoutEffect struct {
		Resource          metadata.Resource
		Name, Key, Reason string
	}
)

func (BrokerHoldsNothing) notice()  {}
func (RebalanceBegun) notice()      {}
func (HealingBegun) notice()        {}
func (HealingBlocked) notice()      {}
func (Healed) notice()              {}
func (MovesCancelled) notice()      {}
func (RebalanceEnded) notice()      {}
func (ConfigWithoutEffect) notice() {}
func (LogsCompared) notice()        {}
func (UncleanElections) notice()    {}
func (ElectionsStuck) notice()      {}
