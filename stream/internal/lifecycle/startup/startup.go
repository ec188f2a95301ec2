// Package startup checks and carries out a deploy when a process starts. Package deploy makes the decisions. This
// package collects the facts from the cluster, and acts on the decisions.
//
// A [Checker] compares the program with the app's last run, and checks that the app's state still matches its
// offsets. It doesn't change the cluster. The [Deployer] runs those checks, records the plan and creates the topics. It
// publishes a [Result] for the rest of the process.
package startup

import (
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/stream/internal/topics"
)

// Config describes the program that is starting. It never changes.
type Config struct {
	App      string
	Client   *client.Client
	Log      zerolog.Logger
	Topics   *topics.Set
	IDs      *topics.IDs
	Lineages *catalog.Lineages
	// Follower is nil unless the app is a rebuild.
	Follower *rebuild.Follower
	// SampleBytes is the memory for comparing rebuilt stores with their predecessors.
	SampleBytes int
	// AtLeastOnce is set if the app runs without transactions.
	AtLeastOnce bool
	// These fields are copied from stream.Config.
	Now                func() time.Time
	ReplicationFactor  int16
	CommitInterval     time.Duration
	StateDir           string
	AcceptLostRecords  bool
	AcceptDuplicatesIn []string
	Rescale            int32
}
