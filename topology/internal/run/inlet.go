package run

import (
	"strconv"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Input describes an operator's input: its serdes and error policy. A serde is nil if it is unknown.
type Input[K, V any] struct {
	Policy Policy
	Key    Serde[K]
	Value  Serde[V]
}

// Inlet is one task's instance of an [Input]. It applies the error policy, and is where redriven records re-enter.
type Inlet[K, V any] struct {
	*site
	Key       Serde[K]
	Value     Serde[V]
	nullKey   Nulls[K]
	nullValue Nulls[V]
	// name is the inlet's key in Instance.entries. to returns the Sink that processes the inlet's records.
	name string
	to   func() any
}

// anyInlet is an [Inlet] with its type parameters erased.
type anyInlet interface {
	// decode decodes the record of a dead letter, and returns the function that passes it to the operator.
	decode(*encodedInput) (send func() error, err error)
}

// entry is an operator input at which a redriven record can re-enter.
type entry struct {
	node  int
	inlet anyInlet
}

// NewInlet creates an input for an operator that calls user functions. An operator with several [Ports] must create
// its inlets in port order.
//
//go:noinline
func NewInlet[K, V any](i *Instance, n *graph.Node, spec Input[K, V]) *Inlet[K, V] {
	in := NewUnguardedInlet(i, n, spec)
	in.name, in.to = addPort(i, i.nodes.byID[n.ID], in)
	return in
}

// addPort registers an operator's next input. It returns the input's name, and a function that returns its sink once
// the operator is compiled.
func addPort(i *Instance, n *node, in anyInlet) (name string, to func() any) {
	port := len(n.inlets)
	name = n.Name
	if port > 0 {
		name += "/" + strconv.Itoa(port)
	}
	n.inlets = append(n.inlets, in)
	i.entries[name] = entry{n.ID, in}
	return name, func() any { return n.sink(port) }
}

// NewOwnInlet creates an inlet for records that an operator generates itself, such as timer events. Their dead
// letters identify the inlet by name, and a redrive passes them to process.
//
//go:noinline
func NewOwnInlet[K, V any](i *Instance, n *graph.Node, name string, spec Input[K, V], process Sink[K, V]) *Inlet[K, V] {
	in := NewUnguardedInlet(i, n, spec)
	in.name = n.Name + "/" + name
	in.to = func() any { return process }
	i.entries[in.name] = entry{n.ID, in}
	return in
}

// StandIn is for an operator whose results can't be encoded. If a downstream operator fails on the record that result
// points to, the dead letter will contain *madeFrom instead.
//
//go:noinline
func StandIn[K, V any](in *Inlet[K, V], result any, madeFrom **Record[K, V]) {
	in.I.standIns[result] = func() encodedInput { return in.encode(*madeFrom) }
}

// NewUnguardedInlet creates an input for an operator that calls no user functions, and so doesn't need [guarded] to
// catch panics.
func NewUnguardedInlet[K, V any](i *Instance, n *graph.Node, spec Input[K, V]) *Inlet[K, V] {
	return &Inlet[K, V]{site: newSite(i, n, spec.Policy), Key: spec.Key, Value: spec.Value, nullKey: NullCheck[K](), nullValue: NullCheck[V]()}
}

// NoKey reports whether the key of a record is null.
func (in *Inlet[K, V]) NoKey(r *Record[K, V]) bool { return r.NullKey || in.nullKey.IsNull(r.Key) }

// NoValue reports whether the value of a record is null.
func (in *Inlet[K, V]) NoValue(r *Record[K, V]) bool {
	return r.NullValue || in.nullValue.IsNull(r.Value)
}

// Drop counts a record that the operator leaves out.
func (in *Inlet[K, V]) Drop(reason plan.DropReason) error {
	in.I.Ctx.Dropped(in.Operator, reason, nil)
	return nil
}

// Settle applies the error policy if err is a [RecordError]. It returns any other error unchanged.
func (in *Inlet[K, V]) Settle(err error, r *Record[K, V]) error {
	if e, ok := err.(RecordError); ok {
		return in.Handle(e.Err, r)
	}
	return err
}

// Handle applies the error policy to a failed record (see [failure.handle]). r is nil if no record is involved.
func (in *Inlet[K, V]) Handle(err error, r *Record[K, V]) error {
	f := failure{site: in.site, err: err}
	if r != nil {
		f.key = r.Key
		f.hasKey = !r.NullKey
		f.time = r.Time.UnixMilli()
		f.encode = in.I.standIns[r]
		if f.encode == nil {
			f.encode = func() encodedInput { return in.encode(r) }
		}
	}
	return f.handle()
}

func (in *Inlet[K, V]) encode(r *Record[K, V]) encodedInput {
	return encodedInput{in.name, encodeField(in.site, in.Key, &r.Key, in.NoKey(r)), encodeField(in.site, in.Value, &r.Value, in.NoValue(r)), r.Time.UnixMilli(), r.Headers}
}

func (in *Inlet[K, V]) decode(from *encodedInput) (send func() error, err error) {
	r := &Record[K, V]{Time: At(from.timestamp), Headers: from.headers}
	r.NullKey = from.key.bytes == nil && !in.nullKey.Possible()
	r.NullValue = from.value.bytes == nil && !in.nullValue.Possible()
	if err = decodeField(in.Key, from.key, &r.Key); err == nil {
		err = decodeField(in.Value, from.value, &r.Value)
	}
	to := in.to().(Sink[K, V])
	if in.I.Ctx.Isolating() {
		to = guarded(in, to)
	}
	return func() error { return to(r) }, err
}

// guarded wraps a sink so that a panic is handled as an error in the current record. Operators call each other, so
// the innermost guard belongs to the operator that panicked.
//
// Guards and similar checks cost more than the operators themselves. A task therefore enables them only while it
// reprocesses records after a panic or a failed flush. See plan.Context.Isolating.
//
//go:noinline
func guarded[K, V any](in *Inlet[K, V], s Sink[K, V]) Sink[K, V] {
	return func(r *Record[K, V]) (err error) {
		defer func() {
			if value := recover(); value != nil {
				err = in.Handle(plan.Recovered(value), r)
			}
		}()
		return s(r)
	}
}
