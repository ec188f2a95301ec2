package run

import (
	"strconv"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Input describes the records that reach an operator. A serde is nil if it is not known.
type Input[K, V any] struct {
	Policy Policy
	Key    Serde[K]
	Value  Serde[V]
}

// Inlet is an [Input] in a task.
type Inlet[K, V any] struct {
	*site
	Key       Serde[K]
	Value     Serde[V]
	nullKey   Nulls[K]
	nullValue Nulls[V]
	// name is its name in Instance.entries. to returns the function that processes its records.
	name string
	to   func() any
}

// anyInlet is an [Inlet] of any types.
type anyInlet interface {
	// decode decodes the record of a dead letter, and returns the function that passes it to the operator.
	decode(*encodedInput) (send func() error, err error)
}

// entry is an input of a node.
type entry struct {
	node  int
	inlet anyInlet
}

// NewInlet returns the input of an operator with user functions. An operator with [Ports] calls it in their order.
//
//go:noinline
func NewInlet[K, V any](i *Instance, n *graph.Node, spec Input[K, V]) *Inlet[K, V] {
	in := NewUnguardedInlet(i, n, spec)
	in.name, in.to = addPort(i, i.nodes.byID[n.ID], in)
	return in
}

// addPort adds the next input of an operator. It returns its name, and a function that returns its sink once it is compiled.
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

// NewOwnInlet returns the inlet for records that an operator gives to itself, such as those of its timers. A dead letter of
// such a record has the name, and a redrive passes it to process.
//
//go:noinline
func NewOwnInlet[K, V any](i *Instance, n *graph.Node, name string, spec Input[K, V], process Sink[K, V]) *Inlet[K, V] {
	in := NewUnguardedInlet(i, n, spec)
	in.name = n.Name + "/" + name
	in.to = func() any { return process }
	i.entries[in.name] = entry{n.ID, in}
	return in
}

// StandIn is for an operator whose results cannot be encoded. If a later operator fails on the record at the address result, the
// dead letter gets the record from which that was made.
//
//go:noinline
func StandIn[K, V any](in *Inlet[K, V], result any, madeFrom **Record[K, V]) {
	in.I.standIns[result] = func() encodedInput { return in.encode(*madeFrom) }
}

// NewUnguardedInlet returns the input of an operator that cannot panic, see [guarded].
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

// Settle applies the policy to a [RecordError]. It returns any other error.
func (in *Inlet[K, V]) Settle(err error, r *Record[K, V]) error {
	if e, ok := err.(RecordError); ok {
		return in.Handle(e.Err, r)
	}
	return err
}

// Handle applies the policy to an error of a record, see [failure.handle]. r is nil if the error has no record.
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

// guarded returns a sink that turns panics into errors of the record. Operators call each other, so
// the innermost guard catches a panic: the one of the operator whose function panicked.
//
// Guards and other checks cost more than the operators themselves. A task therefore uses them only
// when plan.Context.Isolating reports that it processes records again after a failed flush or a
// panic.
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
