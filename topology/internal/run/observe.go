package run

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// Each observation measures a limited number of results per operator, and can keep the first few as samples.
const (
	recordsPerObservation = 32
	samplesPerObservation = 2
)

// probe collects an operator's statistics.
type probe struct {
	figures plan.OperatorFigures
	sampled bool
	left    int // number of results that the observation still wants
	// decode decodes a value for a sample. It is set only if the source skips decoding values.
	decode func([]byte) (any, error)
	// unmatched counts the results that a join emitted without a match.
	unmatched uint64
	// told has the totals at the last call to [observer.Operators].
	told totals
	// decided counts an entity's commands, calls and timeouts, by type.
	decided map[string]plan.Count
}

// observer measures the time spent in each operator, excluding the downstream operators that it calls.
type observer struct {
	all       nodes
	at        *current
	partition int32
	elapsed   func() time.Duration
	// reading is how long one call to elapsed takes. That is longer than a simple operator takes, so it is subtracted
	// from the measurements.
	reading time.Duration
	// depth is the number of measured calls on the stack. others is the time that the innermost call has spent outside
	// its own operator.
	depth  int
	others time.Duration
}

// Observe implements plan.Observable.
func (o *observer) Observe(with plan.Observation) {
	o.elapsed = with.Elapsed
	o.reading = time.Microsecond
	for range 4 {
		begin := o.elapsed()
		o.reading = min(o.reading, o.elapsed()-begin)
	}
	for _, n := range o.all.ordered {
		n.left = recordsPerObservation
		n.sampled = slices.Contains(with.Sampled, n.Name)
	}
	o.interceptAll()
}

func (o *observer) interceptAll() {
	for _, n := range o.all.ordered {
		if n.outlet != nil {
			n.outlet.intercept()
		}
	}
}

// measurement is a measured call in progress. others saves observer.others for the enclosing call.
type measurement struct{ begin, others time.Duration }

func (o *observer) enter() measurement {
	o.depth++
	if o.depth == 1 {
		o.interceptAll() // otherwise downstream operators' time would be charged to this one
	}
	m := measurement{others: o.others}
	o.others = 0
	m.begin = o.elapsed()
	return m
}

func (o *observer) leave(n *node, m measurement) {
	total := o.elapsed() - m.begin
	n.figures.Spent += max(0, total-o.others-o.reading)
	o.others = m.others + total + o.reading
	o.depth--
}

// exclude takes the time since begin out of the current measurement.
func (o *observer) exclude(begin time.Duration) { o.others += o.elapsed() - begin + o.reading }

// sample keeps a result of an operator as text. The time since begin does not count for the operator.
func (o *observer) sample(n *node, begin time.Duration, timestamp int64, key any, hasKey bool, value any, hasValue bool) {
	s := plan.Sample{Timestamp: timestamp, Partition: o.partition}
	if hasKey {
		s.Key = new(plan.Text(key))
	}
	if hasValue {
		s.Value = new(o.sampleValue(n, value))
	}
	n.figures.Samples = append(n.figures.Samples, s)
	o.exclude(begin)
}

// sampleValue returns the text of a value that an operator has sent.
func (o *observer) sampleValue(n *node, value any) string {
	if n.decode == nil || o.at.record == nil {
		return plan.Text(value)
	}
	err := func() (err error) {
		defer plan.Catch(&err)
		value, err = n.decode(o.at.record.Value)
		return err
	}()
	if err != nil {
		return plan.Text(o.at.record.Value)
	}
	return plan.Text(value)
}

// sampleKey records an incoming key as text. The time since begin isn't charged to the operator.
func (o *observer) sampleKey(n *node, begin time.Duration, key any) {
	n.figures.Keys = append(n.figures.Keys, plan.Text(key))
	o.exclude(begin)
}

// examineSource processes a source's records, and times the first few, including their decoding.
func (o *observer) examineSource(ctx plan.Context, n *node, process func([]plan.Record) (int, error), records []plan.Record) (int, error) {
	m := o.enter()
	left := n.left
	done, err := process(records[:min(left, len(records))])
	o.leave(n, m)
	n.figures.Timed += done
	n.left = left - done
	if err != nil || done == len(records) || ctx.Interrupted() {
		return done, err
	}
	more, err := process(records[done:])
	return done + more, err
}

// Operators implements plan.Observable.
func (o *observer) Operators(tell func(plan.OperatorFigures)) {
	all := o.all.tally()
	for _, n := range o.all.ordered {
		now := all.totalsOf(n)
		n.figures.Operator = n.Name
		n.figures.In += now.in - n.told.in // a source has already counted the records that it has read
		n.figures.Out = now.out - n.told.out
		n.figures.Unmatched = now.unmatched - n.told.unmatched
		n.told = now
		for _, stage := range statefulOf[interface{ Rollup() *rollupinfo.Figures }](n) {
			n.figures.Rollup = stage.Rollup()
		}
		n.collectDecisions()
		tell(n.figures)
		n.figures = plan.OperatorFigures{}
	}
}

// totals counts an operator's records since the task was opened.
type totals struct{ in, out, unmatched uint64 }

// totalsOf derives an operator's totals from the counters of the outlets.
func (all *tally) totalsOf(n *node) totals {
	t := totals{out: all.sentBy(n.ID), unmatched: n.unmatched}
	if n.compiled {
		t.in = all.receivedBy(n.ID)
	}
	switch {
	case n.forwards:
		t.in = t.out
	case n.Role == prop.Sink:
		t.out = t.in
	case n.outlet == nil:
		t.out = all.sentAsideBy(n.ID)
	}
	return t
}

// Watermarks implements plan.Observable.
func (o *observer) Watermarks(tell func(plan.OperatorWatermark)) {
	for _, n := range o.all.ordered {
		for _, s := range n.stages {
			w := plan.OperatorWatermark{Operator: n.Name, Time: s.out.Time, Needed: n.Timed, Idle: s.idle, Writer: -1}
			if s.source < 0 && len(n.stateful) > 0 { // a stateful operator has its own stage, so show its input watermark
				w.Time = s.in.Value().Time
			}
			tell(w)
		}
	}
}
