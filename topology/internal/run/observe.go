package run

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// An observation examines this many results of each operator, and copies the first of them on request.
const (
	recordsPerObservation = 32
	samplesPerObservation = 2
)

// probe collects the figures of an operator.
type probe struct {
	plan.OperatorFigures
	node *graph.Node
	// outlet is nil if the operator writes a topic or sends only through side outlets.
	outlet   anyOutlet
	forwards bool // it is a [Forward] node
	sampled  bool
	left     int // number of results that the observation still wants
	// decode is set if its results lack their values, because the source does not decode them.
	decode func([]byte) (any, error)
	// passed is the number of records that each reader has got. Only Operators uses it.
	passed uint64
}

// observer measures operators that call each other.
type observer struct {
	// probes has the probes by node, and ordered has them in the order of records.
	probes  map[int]*probe
	ordered []*probe
	elapsed func() time.Duration
	// reading is the time of one call of elapsed, which is more than that of a simple operator.
	reading time.Duration
	// depth is the number of measured calls on the stack. others is the part of the innermost one that does not belong to its
	// operator.
	depth  int
	others time.Duration
}

func newObserver(g *graph.Graph, part *graph.SubTopology) observer {
	o := observer{probes: map[int]*probe{}}
	foreign := slices.DeleteFunc(slices.Clone(part.Sources), func(id int) bool { return slices.Contains(part.Nodes, id) })
	for _, id := range slices.Concat(foreign, part.Nodes) {
		o.probes[id] = &probe{node: g.Nodes[id]}
		o.ordered = append(o.ordered, o.probes[id])
	}
	return o
}

// Observe implements plan.Observable.
func (o *observer) Observe(with plan.Observation) {
	o.elapsed, o.reading = with.Elapsed, time.Microsecond
	for range 4 {
		begin := o.elapsed()
		o.reading = min(o.reading, o.elapsed()-begin)
	}
	for _, p := range o.ordered {
		p.left, p.sampled = recordsPerObservation, slices.Contains(with.Sampled, p.node.Name)
	}
	o.interceptAll()
}

func (o *observer) interceptAll() {
	for _, p := range o.ordered {
		if p.outlet != nil {
			p.outlet.intercept()
		}
	}
}

// measurement is a measured call in progress, with the value of others for the call around it.
type measurement struct{ begin, others time.Duration }

func (o *observer) enter() measurement {
	if o.depth++; o.depth == 1 {
		o.interceptAll() // otherwise the time of later operators would count for this one
	}
	m := measurement{others: o.others}
	o.others, m.begin = 0, o.elapsed()
	return m
}

func (o *observer) leave(p *probe, m measurement) {
	total := o.elapsed() - m.begin
	p.Spent += max(0, total-o.others-o.reading)
	o.others = m.others + total + o.reading
	o.depth--
}

// exclude takes the time since begin out of the current measurement.
func (o *observer) exclude(begin time.Duration) { o.others += o.elapsed() - begin + o.reading }

// sample keeps a result of an operator as text. The time since begin does not count for the operator.
func (i *Instance) sample(p *probe, begin time.Duration, timestamp int64, key any, hasKey bool, value any, hasValue bool) {
	s := plan.Sample{Timestamp: timestamp, Partition: i.Ctx.Task().Partition}
	if hasKey {
		s.Key = new(plan.Text(key))
	}
	if hasValue {
		s.Value = new(i.sampleValue(p, value))
	}
	p.Samples = append(p.Samples, s)
	i.exclude(begin)
}

// noteKey is like sample for a key that reaches an operator.
func (o *observer) noteKey(p *probe, begin time.Duration, key any) {
	p.Keys = append(p.Keys, plan.Text(key))
	o.exclude(begin)
}

// examineSource processes records and measures the first of them, including their decoding.
func (i *Instance) examineSource(p *probe, source int, records []plan.Record) (int, error) {
	m := i.enter()
	left := p.left
	n, err := i.sources[source](records[:min(left, len(records))])
	i.leave(p, m)
	p.Timed, p.left = p.Timed+n, left-n
	if err != nil || n == len(records) || i.Ctx.Interrupted() {
		return n, err
	}
	more, err := i.sources[source](records[n:])
	return n + more, err
}

// Operators implements plan.Observable. It derives the input of each operator from the outlets before it.
func (i *Instance) Operators(tell func(plan.OperatorFigures)) {
	for _, p := range i.ordered {
		if _, gets := i.inputs[p.node.ID]; gets {
			for _, from := range p.node.Flows() {
				p.In += i.probes[from].passed
			}
		}
		if p.outlet != nil {
			p.passed = p.outlet.take()
		}
		if p.forwards {
			if from := i.probes[p.node.Inputs[0]]; from.outlet == nil {
				from.Out += p.passed
			}
			p.In += p.passed
			p.passed = p.In
		}
		if p.Out = p.passed; p.node.Kind == graph.Sink {
			p.Out = p.In
		}
	}
	for _, p := range i.ordered {
		p.Operator = p.node.Name
		for _, o := range i.operators[p.node.ID] {
			if r, ok := o.(interface{ Rollup() *plan.RollupFigures }); ok {
				p.Rollup = r.Rollup()
			}
		}
		tell(p.OperatorFigures)
		p.OperatorFigures = plan.OperatorFigures{}
	}
}

// Watermarks implements plan.Observable.
func (i *Instance) Watermarks(tell func(plan.OperatorWatermark)) {
	for _, p := range i.ordered {
		for _, s := range i.nearest[p.node.ID] {
			w := plan.OperatorWatermark{Operator: p.node.Name, Time: s.out.Time, Needed: p.node.Timed, Idle: s.idle, Writer: -1}
			if s.source < 0 && len(i.operators[p.node.ID]) > 0 { // the stage is its own
				w.Time = s.in.Value().Time
			}
			tell(w)
		}
	}
}
