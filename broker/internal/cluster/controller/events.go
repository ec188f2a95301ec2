package controller

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Event is an input of [Controller.Step]: one of the types of this file.
type Event interface{ event() }

// Request is a request of a client or a broker.
type Request struct {
	ID uint64 // of its Answer; unique among the requests that wait
	// Body has the meaning of its highest version. The controller keeps it until it answers.
	Body kmsg.Request
}

// BecameLeader reports that this node leads the metadata log and has applied everything that
// earlier leaders committed.
type BecameLeader struct {
	Epoch     int32           // of this leadership
	Image     *metadata.Image // as applied
	ClusterID metadata.UUID   // used if the cluster has no id yet
}

// Resigned reports that this node no longer leads the metadata log.
type Resigned struct{}

// Committed reports that all proposals up to Proposal are committed and applied.
type Committed struct {
	Proposal uint64
	// Image contains these proposals, and possibly later ones of this controller.
	Image *metadata.Image
}

// Failed reports that a proposal could not be committed and that no later one was tried. The
// controller refuses all requests that wait.
type Failed struct {
	Image *metadata.Image // as applied
}

// Tick reports that time has passed. The shell sends one at [Controller.NextDeadline].
type Tick struct{}

// BrokerGone reports that nothing listens at the address of a broker, or that the broker could
// not be reached for a long time, and that no message came from it after Since. The controller
// fences the broker at once unless it has registered again or sent a heartbeat.
type BrokerGone struct {
	Broker      int32
	BrokerEpoch int64 // of the registration that could not be reached
	Since       time.Time
}

func (Request) event()      {}
func (BecameLeader) event() {}
func (Resigned) event()     {}
func (Committed) event()    {}
func (Failed) event()       {}
func (Tick) event()         {}
func (BrokerGone) event()   {}

// Effects are what the shell has to do after a Step.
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
	// Confirm reports that no commit proves that this node still leads. After a suspension the
	// controller may not know that another node has taken over, and the response may be outdated.
	// The shell sends it after the quorum has confirmed the leadership.
	Confirm bool
}

// Notice is an event that operators want to know about: one of the types below.
type Notice interface{ notice() }

type (
	// BrokerHoldsNothing reports that an active broker has no replicas although there are partitions.
	BrokerHoldsNothing struct{ Broker int32 }
	// RebalanceBegun reports that the controller has started to move replicas, see [Spread].
	RebalanceBegun struct {
		Partitions int // whose replicas or their order change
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
	// LogsCompared reports that partitions without an eligible replica got the most complete one as their leader.
	LogsCompared struct{ Partitions int }
	// UncleanElections reports that partitions got leaders that may lack committed records.
	UncleanElections struct{ Partitions []metadata.TopicPartition }
	// ElectionsStuck reports that partitions have no leader until absent brokers return or an operator decides.
	ElectionsStuck struct {
		Partitions []metadata.TopicPartition
		Absent     []int32
	}
	// ConfigWithoutEffect reports that a client has given a configuration of Kafka that Leat ignores
	// a value other than its default.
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
