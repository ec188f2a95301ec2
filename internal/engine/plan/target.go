package plan

import (
	"context"
	"time"

	"github.com/leatlog/leat/topology/sink"
)

// Target is a [sink.Target] for encoded records, with the error policy of its operator.
type Target struct {
	Position func(ctx context.Context, p sink.Partition) (int64, error)
	Write    func(ctx context.Context, p sink.Partition, from, to int64, records []Record) error
	Close    func() error
	// TopicIDs is nil unless the target is a sink.Lister.
	TopicIDs func(ctx context.Context, p sink.Partition) ([]string, error)
	// Serdes is a topology.Topic with the serdes of the records.
	Serdes any

	// Skip drops a rejected record after Attempts. Backoff is the first pause between them.
	Skip     bool
	Attempts int
	Backoff  time.Duration
	// PauseAfter is the number of consecutive records that are dropped before the sink waits, or 0.
	PauseAfter int
	// DeadLetter is the topic for dropped records, or "".
	DeadLetter string
}

// SinkTopic returns the name of the internal topic in which records wait for the target of a sink.
func SinkTopic(app, name string) string { return app + "-" + name + "-sink" }
