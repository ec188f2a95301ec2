package metrics

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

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

// lookback is how long PromQL shows the last sample of a series that has no stale marker.
const lookback = 5 * time.Minute

// formerPass says which series have passed through before a change of the rules. A server shows them until a time.
type formerPass struct {
	*classes
	until time.Time
}

// TakeOver makes r the successor of a receiver with other rules. Call it before r gets samples. The series that the former receiver
// has admitted keep their places within Config.MaxSeries.
//
// If a series has passed through and no longer does, r passes a stale marker for its next sample, provided that it has a Pass.Writer. A query
// would otherwise add the series to the results that replace it for five minutes.
func (r *Receiver) TakeOver(from *Receiver) {
	r.series.inherit(&from.series)
	r.failing.Store(from.failing.Load())
	if r.config.Pass.Writer == nil {
		return
	}
	now := r.now()
	was := from.config
	former := slices.DeleteFunc(slices.Clone(from.series.former), func(f formerPass) bool { return now.After(f.until) })
	if was.Pass.Unselected || len(was.Pass.Rules) > 0 {
		former = append(former, formerPass{from.series.classes, now.Add(lookback)})
	}
	r.series.former = former
}

// endPassing passes a stale marker for a point that does not pass, if its series did so lately.
func (q *request) endPassing(p *point, former []formerPass) {
	hasPassed := func(f formerPass) bool {
		if q.now.After(f.until) {
			return false
		}
		class := f.of(p.Labels)
		return f.passes[class]
	}
	if !p.Delta && slices.ContainsFunc(former, hasPassed) {
		marker := p.Point
		marker.Value = metric.StaleMarker()
		marker.Histogram = nil
		q.passing = append(q.passing, marker)
	}
}

// pass notes a point that passes through. It still has its labels.
func (q *request) pass(p *point) {
	if !p.Delta {
		q.passing = append(q.passing, p.Point)
		p.Passed = true
		return
	}
	q.refuseLazily(deltaPassing, func() error {
		return fmt.Errorf("series %.300s has deltas, which cannot pass through: send it with cumulative temporality, "+
			"or give it a rule with the output total and without keep_input", p.Labels.String())
	})
}

// passKeys is the number of keys of the records that pass through. It does not depend on the partitions, so a rescale keeps each series in order.
const passKeys = 16

// passSpan limits the milliseconds between a record's oldest and newest sample, because a sink can only put whole records in time order.
const passSpan = 60_000

// writePassing writes the samples that pass through.
func (r *Receiver) writePassing(ctx context.Context, q *request) error {
	oldest := int64(metric.MaxTime)
	newest := int64(0)
	for i := range q.passing {
		oldest = min(oldest, q.passing[i].Time)
		newest = max(newest, q.passing[i].Time)
	}
	spanOf := func(p *metric.Point) int64 { return (p.Time - oldest) / passSpan }
	if newest-oldest >= passSpan {
		slices.SortStableFunc(q.passing, func(a, b metric.Point) int { return cmp.Compare(spanOf(&a), spanOf(&b)) })
	}
	var records []*topology.Record[string, rollup.Batch]
	for rest := q.passing; len(rest) > 0; {
		n := 1
		for n < len(rest) && spanOf(&rest[n]) == spanOf(&rest[0]) {
			n++
		}
		records = append(records, r.packPassing(q, rest[:n])...)
		rest = rest[n:]
	}
	return r.config.Pass.Writer.WriteRecords(ctx, records...)
}

// packPassing returns the records for some samples, with the time of the newest sample. Each series always has the same key.
func (r *Receiver) packPassing(q *request, passing []metric.Point) []*topology.Record[string, rollup.Batch] {
	var byKey [passKeys][]metric.Point
	newest := int64(0)
	for _, p := range passing {
		newest = max(newest, p.Time)
		if replica, found := q.replicas[p.Replica]; found {
			p.Labels = p.Labels.With(r.config.ReplicaLabel, replica)
		}
		part := &byKey[p.Series%passKeys]
		if *part == nil {
			*part = make([]metric.Point, 0, len(passing)/passKeys*5/4)
		}
		// they are not sent, and zeros take less space
		p.Series = 0
		p.Start = 0
		p.Replica = 0
		*part = append(*part, p)
	}
	var records []*topology.Record[string, rollup.Batch]
	for key, points := range byKey {
		for len(points) > 0 {
			n := fitting(points)
			record := &topology.Record[string, rollup.Batch]{Key: strconv.Itoa(key), Time: time.UnixMilli(newest)}
			*metric.ContentsOf(&record.Value) = metric.Contents{Partitions: passKeys, Newest: q.newest, Points: points[:n]}
			records = append(records, record)
			points = points[n:]
		}
	}
	return records
}
