package metrics

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

// PassThrough selects samples that a [Receiver] also writes to a second topic, from which [Forward] sends them on
// unaggregated. These samples keep all their labels, including the replica label, and are exempt from
// Config.MaxSeries.
//
// Remote write can't represent OTLP delta samples, so they can't pass through, and the receiver reports them as
// refused. Matching rules still aggregate them.
type PassThrough struct {
	// Writer writes to the pass-through topic, which must be declared with rollup.NewTopic. If it is nil, nothing passes
	// through.
	Writer Writer
	// Unselected passes through every series that matches no rule in Config.Rollup.
	Unselected bool
	// Rules names the rules whose input series pass through in addition to being aggregated.
	Rules []string
}

// lookback is how long PromQL shows the last sample of a series that has no stale marker.
const lookback = 5 * time.Minute

// formerPass holds the pass-through rules from before a reload. until is when the series they passed will drop out of
// PromQL's lookback window.
type formerPass struct {
	*classes
	until time.Time
}

// TakeOver prepares r to replace a receiver that has different rules. Call it before r receives any samples. Series
// that the previous receiver admitted stay admitted under Config.MaxSeries.
//
// If a series no longer passes through, r forwards a stale marker in place of its next sample, provided that
// Pass.Writer is set. Otherwise, queries would count both the raw series and the rollup that replaces it for five
// minutes.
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

// endPassing forwards a stale marker in place of p if a recent rule change stopped p's series from passing through.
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

// pass queues p for the pass-through topic. p's labels must not have been stripped yet.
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

// passKeys is the number of distinct record keys in the pass-through topic. It is independent of the partition count,
// so a rescale keeps each series in order.
const passKeys = 16

// passSpan limits the time between a record's oldest and newest sample, in milliseconds. A sink orders whole records,
// so a wider record would deliver some samples far out of order.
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
	q.sortedPassing = slices.Grow(q.sortedPassing[:0], len(q.passing))
	buffer := q.sortedPassing[:len(q.passing)]
	for rest := q.passing; len(rest) > 0; {
		n := 1
		for n < len(rest) && spanOf(&rest[n]) == spanOf(&rest[0]) {
			n++
		}
		records = append(records, r.packPassing(q, rest[:n], buffer[:n])...)
		rest = rest[n:]
		buffer = buffer[n:]
	}
	return r.config.Pass.Writer.WriteRecords(ctx, records...)
}

// packPassing packs pass-through samples into records, timestamped with the newest sample's time. A given series
// always uses the same record key. The records keep their samples in buffer, which must be as long as passing.
func (r *Receiver) packPassing(q *request, passing, buffer []metric.Point) []*topology.Record[string, rollup.Batch] {
	counts := make([]int, passKeys)
	for i := range passing {
		counts[passing[i].Series%passKeys]++
	}
	byKey := carve(buffer, counts)
	newest := int64(0)
	for _, p := range passing {
		newest = max(newest, p.Time)
		if replica, found := q.replicas[p.Replica]; found {
			p.Labels = p.Labels.With(r.config.ReplicaLabel, replica)
		}
		part := &byKey[p.Series%passKeys]
		// Forward doesn't use these fields, and zeros encode more compactly.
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
