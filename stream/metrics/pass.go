package metrics

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

// PassThrough says which samples a [Receiver] also writes to a second topic, from which [Forward] sends them on as they are.
// They keep all labels, including that of their replica, and Config.MaxSeries does not apply to them.
//
// Remote write has no deltas, so the receiver reports such samples of OTLP as refused. The rules that select them still get them.
type PassThrough struct {
	// Writer writes to a topic of rollup.NewTopic. Without it, nothing passes.
	Writer Writer
	// Unselected passes the series that Match of no rule in Config.Rollup selects.
	Unselected bool
	// Rules has the names of the rules whose series pass too.
	Rules []string
}

// pass notes a point that passes through. It still has its labels.
func (q *request) pass(p *point) {
	if !p.Delta {
		q.passing = append(q.passing, p.Point)
		return
	}
	q.refuseLazily(deltaPassing, func() error {
		return fmt.Errorf("series %.300s has deltas, which cannot pass through: send it with cumulative temporality, "+
			"or give it a rule with the output total and without keep_input", p.Labels.String())
	})
}

// writePassing writes the samples that pass through. Each series stays in one partition, and so in order.
func (r *Receiver) writePassing(ctx context.Context, q *request) error {
	keys := r.passKeys.Load()
	if keys == nil {
		found, err := partitionKeys(ctx, r.config.Pass.Writer)
		if err != nil {
			return err
		}
		r.passKeys.CompareAndSwap(nil, &found)
		keys = r.passKeys.Load()
	}
	byPartition := make([][]metric.Point, len(*keys))
	for _, p := range q.passing {
		if replica, found := q.replicas[p.Replica]; found {
			p.Labels = p.Labels.With(r.config.ReplicaLabel, replica)
		}
		part := &byPartition[p.Series%uint64(len(byPartition))]
		if *part == nil {
			*part = make([]metric.Point, 0, len(q.passing)/len(byPartition)*5/4)
		}
		p.Series, p.Start, p.Replica = 0, 0, 0 // they are not sent, and zeros take less space
		*part = append(*part, p)
	}
	var records []*topology.Record[string, rollup.Batch]
	for partition, points := range byPartition {
		for len(points) > 0 {
			n, record := fitting(points), &topology.Record[string, rollup.Batch]{Key: (*keys)[partition], Time: q.now}
			*metric.ContentsOf(&record.Value) = metric.Contents{Partitions: len(*keys), Newest: q.newest, Points: points[:n]}
			records, points = append(records, record), points[n:]
		}
	}
	return r.config.Pass.Writer.WriteRecords(ctx, records...)
}
