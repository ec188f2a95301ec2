// Package engine exists only so that the simulator (broker/internal/sim) can run the stream engine. Go does not let
// it import stream/internal/worker, so this package gives names to the types that an owner of a worker needs.
//
// It is not part of the API of Leat, and changes without notice. A test checks that no other package imports it. To run
// a topology, use package stream, or streamtest in a test.
package engine

import (
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/stream/internal/worker"
)

// Package worker documents these types.
type (
	Worker      = worker.Worker
	Task        = worker.Task
	TaskFailure = worker.TaskFailure
	Config      = worker.Config
	Topics      = worker.Topics
	Position    = worker.Position
	Unobserved  = worker.Unobserved
	Host        = worker.Host
	Job         = worker.Job
	Cluster     = worker.Cluster
	Feed        = worker.Feed
	Chunk       = worker.Chunk
	Producer    = worker.Producer
	Output      = worker.Output
)

// New returns a worker without tasks.
func New(cfg *Config, host Host, cluster Cluster, log zerolog.Logger) *Worker {
	return worker.New(cfg, host, cluster, log)
}
