package run

import (
	"github.com/leatlog/leat/topology/internal/graph"
)

// Outlet passes the results of an operator on to its readers, and counts them.
//
// To examine records, an observation replaces the function to. So other records pay for no check, only for the count.
type Outlet[K, V any] struct {
	sent, taken uint64
	// To is direct or examining.
	To, direct, examining Sink[K, V]
	// examined calls the readers and measures each of them.
	examined Sink[K, V]
	i        *Instance
	probe    *probe
}

// anyOutlet is an outlet of any types.
type anyOutlet interface {
	// take returns the number of records since the last call.
	take() uint64
	// total returns the number of all records.
	total() uint64
	// intercept makes the outlet decide at the next record whether to examine it.
	intercept()
}

// Send must stay small enough to be inlined.
func (o *Outlet[K, V]) Send(r *Record[K, V]) error {
	o.sent++
	return o.To(r)
}

func (o *Outlet[K, V]) take() (sent uint64) {
	sent, o.taken = o.sent-o.taken, o.sent
	return sent
}

func (o *Outlet[K, V]) total() uint64 { return o.sent }

func (o *Outlet[K, V]) intercept() { o.To = o.examining }

// examine examines a record if the observation wants more of this outlet, or if it results from an examined record.
func (o *Outlet[K, V]) examine(r *Record[K, V]) error {
	p := o.probe
	if p.left <= 0 && o.i.depth == 0 {
		o.To = o.direct
		return o.direct(r)
	}
	p.left--
	if p.sampled && len(p.Samples) < samplesPerObservation {
		o.i.sample(p, o.i.elapsed(), r.Time.UnixMilli(), r.Key, r.HasKey(), r.Value, r.HasValue())
	}
	return o.examined(r)
}

// readersOf returns the operators of this task that read a node. For each it also returns the Sink[K, V], and the
// *Inlet[K, V], which is nil if the operator has no user functions.
func (i *Instance) readersOf(n *graph.Node) (ids []int, sinks []any, inlets []anyInlet) {
	for _, id := range i.Graph.Readers(n.ID) {
		if _, ours := i.inputs[id]; !ours {
			continue // another sub-topology reads the node, through a topic
		}
		for port, from := range i.Graph.Nodes[id].Flows() {
			if from != n.ID {
				continue
			}
			var inlet anyInlet
			if port < len(i.ports[id]) {
				inlet = i.ports[id][port]
			}
			ids, sinks, inlets = append(ids, id), append(sinks, i.sinkAt(id, port)), append(inlets, inlet)
		}
	}
	return ids, sinks, inlets
}

// Next creates the outlet of a node.
func Next[K, V any](i *Instance, n *graph.Node) *Outlet[K, V] {
	ids, readers, inlets := i.readersOf(n)
	direct, examined := make([]Sink[K, V], len(ids)), make([]Sink[K, V], len(ids))
	for j, id := range ids {
		to := readers[j].(Sink[K, V])
		if in, ok := inlets[j].(*Inlet[K, V]); ok && i.Ctx.Careful() {
			to = guarded(in, to)
		}
		if refuse := i.refusal(id); refuse != nil {
			to = func(*Record[K, V]) error {
				refuse()
				return nil
			}
		}
		direct[j], examined[j] = to, measured(i, id, to)
	}
	o := &Outlet[K, V]{i: i, probe: i.probes[n.ID], direct: fanOut(i, n, direct, ids), examined: fanOut(i, n, examined, ids)}
	o.To, o.examining, o.probe.outlet = o.direct, o.examine, o
	return o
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
			if i.again != nil && i.again.leaves(n.ID, ids[j]) {
				continue
			}
			if err := reader(r); err != nil {
				return err
			}
		}
		return nil
	}
}

// measured returns a sink that notes the keys and the time of an operator.
//
//go:noinline
func measured[K, V any](i *Instance, node int, operator Sink[K, V]) Sink[K, V] {
	p := i.probes[node]
	if p.forwards {
		operator = Side[K, V](i, node).examine
	}
	return func(r *Record[K, V]) error {
		if p.node.NeedsKey() && len(p.Keys) < recordsPerObservation && r.HasKey() {
			i.noteKey(p, i.elapsed(), r.Key)
		}
		p.Timed++
		defer i.leave(p, i.enter())
		return operator(r)
	}
}

// Forward passes records on unchanged. It costs nothing, because its inputs call its readers.
//
//go:noinline
func Forward[K, V any]() Compile {
	return func(i *Instance, n *graph.Node) any {
		i.probes[n.ID].forwards = true
		return Next[K, V](i, n).direct
	}
}

// Side returns the outlet of a [Forward] node, for an operator that sends it other records than its results.
func Side[K, V any](i *Instance, node int) *Outlet[K, V] {
	return i.probes[node].outlet.(*Outlet[K, V])
}

// LateSink returns the sink for late records of an aggregation.
//
//go:noinline
func LateSink[K, V any](i *Instance, n *graph.Node) Sink[K, V] {
	var readers []*Outlet[K, V]
	for _, id := range i.Graph.Readers(n.ID) {
		if _, fits := i.inputs[id].(Sink[K, V]); fits && i.Graph.Nodes[id].Kind == graph.Late {
			readers = append(readers, Side[K, V](i, id))
		}
	}
	return func(r *Record[K, V]) error {
		if i.merges(n.Name) { // of a former version of the program, which did not read late records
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
