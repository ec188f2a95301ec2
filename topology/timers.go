package topology

import (
	"time"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/deferred"
	"github.com/leatlog/leat/topology/internal/operator/processor"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// Timers are the timers of a [Processor], at most one for each key. Use them for something that has to happen when
// nothing arrives, such as a reminder for an order that is not paid within an hour. Add them to the Stores of one
// processor. For several timers of a key, declare several Timers.
//
// Timers are state like any other. They are committed together with the records that set them and with the results of
// their firing, so each fires exactly once. They survive restarts, move with their task, and stay on disk however many
// there are.
type Timers[K, V any] struct {
	options options
	run     processor.Timers[ProcessorContext, K, V]
}

// NewTimers returns timers in event time. Their changelog is <app>-<name>-changelog.
//
// A timer fires when event time has passed it: before the processor gets the first record of a later time, or when the
// watermark moves beyond it. The processor therefore reads its input in order, and a replay gives the same results as a
// live run. While no records arrive, event time stands still and no timer fires.
//
// fire gets a record with the key, the value and the time of the timer. It can use the stores and outputs of the
// processor and set timers, and what it forwards has the time of the timer. The [OnError] of the processor handles its
// errors. All Timers of a processor fire in the order of their times, and those of one Timers with the same time in the
// order of their encoded keys.
func NewTimers[K, V any](name string, key Serde[K], value Serde[V], fire func(*ProcessorContext, *Record[K, V]) error, opts ...StoreOption) *Timers[K, V] {
	o := collect(opts)
	value = o.migrated(serdeOf[V](value)).(Serde[V])
	return &Timers[K, V]{*o, processor.Timers[ProcessorContext, K, V]{Name: name, Key: serdeOf[K](key), Value: value, Fire: innerProcess(fire)}}
}

// NewWallTimers is [NewTimers] for timers by the clock. They fire within milliseconds of their time, also if no records
// arrive. Timers that became due while the app was stopped fire at its start, in order.
func NewWallTimers[K, V any](name string, key Serde[K], value Serde[V], fire func(*ProcessorContext, *Record[K, V]) error, opts ...StoreOption) *Timers[K, V] {
	t := NewTimers(name, key, value, fire, opts...)
	t.run.Wall = true
	return t
}

// Set sets the timer of a key, and replaces the one that it had. The time is rounded down to whole milliseconds, and one in
// the past counts as the present.
func (t *Timers[K, V]) Set(c *ProcessorContext, key K, at time.Time, value V) error {
	if t.options.sameKeys {
		if err := processor.CheckSameKey(&c.run, t.run.Name, key); err != nil {
			return err
		}
	}
	return t.run.Set(&c.run, key, at, value)
}

// Cancel removes the timer of a key, if it has one.
func (t *Timers[K, V]) Cancel(c *ProcessorContext, key K) error { return t.run.Cancel(&c.run, key) }

// When returns the time of the timer of a key in UTC. set is false if the key has none, also while its timer fires.
func (t *Timers[K, V]) When(c *ProcessorContext, key K) (at time.Time, set bool, err error) {
	return t.run.When(&c.run, key)
}

func (t *Timers[K, V]) runtime() processor.Store { return &t.run }

func (t *Timers[K, V]) declare(top *Topology) int {
	r := &t.run
	return top.declareTimers(t, r.Name, &t.options, r.Wall, r.Fire != nil, r.Key, r.Value)
}

// declareTimers adds the store of timers.
func (t *Topology) declareTimers(store ProcessorStore, name string, o *options, wall, given bool, key, value run.Format) int {
	if id, known := t.stores[store]; known {
		t.mistake(name, "two processors declare these timers, but they can fire in only one: give each processor its own")
		return id
	}
	if !given {
		t.mistake(name, "the function of these timers is nil")
	}
	n := t.processorStoreNode(name, "timers", o, scheduleStore("timers", wall, key, value), key, value)
	n.Holds = prop.HoldsTimers
	n.Detail = clockText(wall)
	n.Routing = processorRouting(o.sameKeys, timers.IndexOwner, key)
	addTimers(&n, wall)
	t.stores[store] = t.add(n, run.Code{Compile: run.NoRecords}) // its processor opens it
	return t.stores[store]
}

// addTimers declares that a node has timers by the clock or in event time.
func addTimers(n *graph.Node, wall bool) {
	if wall {
		n.Clock = prop.WallTimers
	} else { // whether a record comes before a timer depends on the order of the records
		n.Time = prop.EventTimers
		n.Order = prop.TimeOrder
	}
}

// scheduleStore describes a store of timers or delayed records. Times of one clock mean nothing by the other, so the clock
// is a part of the format.
func scheduleStore(kind string, wall bool, key, value run.Format) state.Spec {
	return state.Spec{KeyFormat: "schedule by " + clockText(wall), ValueFormat: kind + "(" + key.Name() + "," + value.Name() + ")"}
}

func clockText(wall bool) string {
	if wall {
		return "wall time"
	}
	return "event time"
}

// Delay holds each record until event time has passed the time that until returns for it. Then it passes the record on
// with that time as its timestamp. Records leave in the order of these times, and otherwise in the order of their arrival.
//
//	reminders := orders.Delay("reminders", func(r *topology.Record[string, Order]) time.Time { return r.Time.Add(time.Hour) })
//
// A time in the past counts as the present. name is the name of the store for the waiting records, which stay on disk
// however many there are. Its changelog is <app>-<name>-changelog. To cancel or replace what waits, use [Timers].
func (s *Stream[K, V]) Delay[_ onUse](name string, until func(*Record[K, V]) time.Time, opts ...StoreOption) *Stream[K, V] {
	return s.delay(name, false, until, opts)
}

// WallDelay is [Stream.Delay] by the clock. Records leave within milliseconds of their time, also if no others arrive.
func (s *Stream[K, V]) WallDelay[_ onUse](name string, until func(*Record[K, V]) time.Time, opts ...StoreOption) *Stream[K, V] {
	return s.delay(name, true, until, opts)
}

//go:noinline
func (s *Stream[K, V]) delay[_ onUse](name string, wall bool, until func(*Record[K, V]) time.Time, opts []StoreOption) *Stream[K, V] {
	op, in := s.out.delay(name, wall, until != nil, collect(opts))
	encodable[K, V](in)
	return &Stream[K, V]{in.at(op.add(deferred.Delay(inputOf[K, V](in, op.policy), wall, innerTime(until))))}
}

// delay returns the operator of a delay, and the serdes of its store.
func (s flow) delay(name string, wall, given bool, o *options) (*operator, flow) {
	s.t.needs(given, name, "delay")
	s = s.stored(name, o)
	op := s.stateful(graph.Node{
		Name: name, Kind: "delay", Types: s.types(), Routing: routedBy(deferred.DelayOwner, s.key), Detail: clockText(wall),
		Properties: prop.Properties{
			Role: prop.Step, Keys: prop.SameKeys, Emits: prop.Records, Order: prop.ArrivalOrder, State: prop.Queue, Past: prop.AllPast,
			Holds: prop.HoldsRecords, Time: prop.Timeless, Clock: prop.NoClock, Calls: prop.NoCalls,
		},
	}, o, scheduleStore("delayed", wall, s.key, s.value))
	addTimers(&op.node, wall)
	return op, s
}
