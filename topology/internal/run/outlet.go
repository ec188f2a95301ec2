package run

import (
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Outlet sends an operator's results to its readers, and counts them.
//
// An observation examines records by temporarily replacing To, so all other records pay only for the counter.
type Outlet[K, V any] struct {
	sent, taken uint64
	// To is the function that Send calls. It is normally direct, which just calls the readers. During an observation it
	// is examining, which also measures them.
	To, direct, examining Sink[K, V]
	// examined calls the readers and measures each of them.
	examined Sink[K, V]
	observer *observer
	node     *node
}

// anyOutlet is an [Outlet] with its type parameters erased.
type anyOutlet interface {
	// take returns the number of records since the last call.
	take() uint64
	// total returns the number of records sent so far.
	total() uint64
	// intercept makes the outlet decide at the next record whether to examine it.
	intercept()
}

// Send passes a record downstream. It must stay small enough to be inlined.
func (o *Outlet[K, V]) Send(r *Record[K, V]) error {
	o.sent++
	return o.To(r)
}

func (o *Outlet[K, V]) take() (sent uint64) {
	sent = o.sent - o.taken
	o.taken = o.sent
	return sent
}

func (o *Outlet[K, V]) total() uint64 { return o.sent }

func (o *Outlet[K, V]) intercept() { o.To = o.examining }

// examine measures a record if the observation needs more records from this outlet, or if the record was derived from
// a measured record.
func (o *Outlet[K, V]) examine(r *Record[K, V]) error {
	n := o.node
	if n.left <= 0 && o.observer.depth == 0 {
		o.To = o.direct
		return o.direct(r)
	}
	n.left--
	if n.sampled && len(n.figures.Samples) < samplesPerObservation {
		o.observer.sample(n, o.observer.elapsed(), r.Time.UnixMilli(), r.Key, r.HasKey(), r.Value, r.HasValue())
	}
	return o.examined(r)
}

// Next creates the outlet of a node.
func Next[K, V any](i *Instance, n *graph.Node) *Outlet[K, V] {
	o := newOutlet[K, V](i, n)
	if n.State != prop.Stateless && n.Role != prop.Repartition { // a store can emit while its operator isn't on the stack, as in a backfill
		markReader(o)
	}
	return o
}

// markReader makes the outlet's reader identifiable in stack traces. It is needed for outlets that can be called from
// outside their own operator. See locate.go.
//
//go:noinline
func markReader[K, V any](o *Outlet[K, V]) {
	if reader := o.node.onlyReader; reader != nil { // with several readers, fanOut already adds the markers
		id := reader.ID
		direct := o.direct
		o.direct = func(r *Record[K, V]) error { return toOperator(id, direct, r) }
		o.To = o.direct
	}
}

func newOutlet[K, V any](i *Instance, n *graph.Node) *Outlet[K, V] {
	ids, readers, inlets := i.nodes.readersOf(i.Graph, n.ID)
	direct, examined := make([]Sink[K, V], len(ids)), make([]Sink[K, V], len(ids))
	for j, id := range ids {
		to := readers[j].(Sink[K, V])
		if in, ok := inlets[j].(*Inlet[K, V]); ok && i.Ctx.Isolating() {
			to = guarded(in, to)
		}
		if skips := i.skipRule(id); skips != nil {
			reader := to
			to = func(r *Record[K, V]) error {
				if skips() {
					return nil
				}
				return reader(r)
			}
		}
		direct[j] = to
		examined[j] = measured(i, id, to)
	}
	o := &Outlet[K, V]{observer: &i.observer, node: i.nodes.byID[n.ID], direct: fanOut(i, n, direct, ids), examined: fanOut(i, n, examined, ids)}
	o.To = o.direct
	o.examining = o.examine
	o.node.outlet = o
	if len(ids) == 1 {
		o.node.onlyReader = i.nodes.byID[ids[0]]
	}
	return o
}

// skipRule returns a function that reports whether a node must not receive the current record, or nil if it receives all.
func (i *Instance) skipRule(id int) func() bool {
	if refuse := refusalOfProvisional(i, id); refuse != nil {
		return func() bool {
			refuse()
			return true
		}
	}
	if i.hasHeadStart(i.Graph.Nodes[id]) {
		return func() bool { return i.Stamp.InHeadStart }
	}
	return nil
}

// fanOut returns the sink that passes records on to all readers of a node.
//
//go:noinline
func fanOut[K, V any](i *Instance, n *graph.Node, readers []Sink[K, V], ids []int) Sink[K, V] {
	switch len(readers) {
	case 0:
		return func(*Record[K, V]) error { return nil }
	case 1:
		return readers[0]
	}
	return func(r *Record[K, V]) error {
		for j, reader := range readers {
			offRedrivePath := i.Redrive != nil && i.Redrive.leaves(n.ID, ids[j])
			refusesProvisional := i.provisional && !i.takesProvisional(ids[j])
			outsideBackfill := i.backfill != nil && i.backfill[ids[j]] == getsNoRows
			if offRedrivePath || refusesProvisional || outsideBackfill {
				continue
			}
			if err := toOperator(ids[j], reader, r); err != nil {
				return err
			}
		}
		return nil
	}
}

// measured returns a sink that samples the keys and measures the time of an operator.
//
//go:noinline
func measured[K, V any](i *Instance, node int, operator Sink[K, V]) Sink[K, V] {
	n := i.nodes.byID[node]
	if n.forwards {
		operator = Side[K, V](i, node).examine
	}
	return func(r *Record[K, V]) error {
		if n.NeedsKey() && len(n.figures.Keys) < recordsPerObservation && r.HasKey() {
			i.sampleKey(n, i.elapsed(), r.Key)
		}
		n.figures.Timed++
		defer i.leave(n, i.enter())
		return toOperator(node, operator, r)
	}
}

// Forward passes records on unchanged. It costs nothing, because upstream operators call its readers directly.
//
//go:noinline
func Forward[K, V any]() Compile {
	return func(i *Instance, n *graph.Node) any {
		i.nodes.byID[n.ID].forwards = true
		o := newOutlet[K, V](i, n)
		readers := o.direct
		markReader(o) // another operator may call this outlet as its side output, see [Side]
		return readers
	}
}

// Side returns the outlet of a [Forward] node, for use as another operator's side output.
func Side[K, V any](i *Instance, node int) *Outlet[K, V] {
	return i.OutletOf(node).(*Outlet[K, V])
}

// LateSink returns the sink for late records of an aggregation.
//
//go:noinline
func LateSink[K, V any](i *Instance, n *graph.Node) Sink[K, V] {
	var readers []*Outlet[K, V]
	for _, id := range i.Graph.Readers(n.ID) {
		if _, fits := i.nodes.byID[id].input.(Sink[K, V]); fits && i.Graph.Nodes[id].Role == prop.LateOutput {
			readers = append(readers, Side[K, V](i, id))
		}
	}
	return func(r *Record[K, V]) error {
		if i.Partial.isFor(n.Name) { // a partial aggregate left by a previous version has no records to pass on
			return nil
		}
		for _, reader := range readers {
			if err := reader.Send(r); err != nil {
				return err
			}
		}
		return nil
	}
}
