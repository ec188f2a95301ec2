package topology

import (
	"time"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/deferred"
	"github.com/leatlog/leat/topology/internal/operator/processor"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/backlog"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// Timers lets a [Processor] schedule one callback per key. Use timers to react when something doesn't happen, such as
// an order that isn't paid within an hour. Add a Timers to the Stores of exactly one processor. If you need several
// timers per key, declare several Timers.
//
// Setting and firing a timer are committed atomically with the task's other work, so each timer takes effect exactly
// once. Timers survive restarts and move with their task. They are kept on disk, so their number isn't limited by
// memory.
type Timers[K, V any] struct {
	options options
	run     processor.Timers[ProcessorContext, K, V]
}

// NewTimers returns a set of event-time timers, backed by the topic <app>-<name>-changelog.
//
// A timer fires once event time passes it: either just before the processor receives a later record, or when the
// watermark advances past it. The processor therefore reads its input in order, and a replay gives the same results
// as a live run. While no records arrive, event time stands still and no timers fire, unless you pass [WallClock].
//
// fire receives a record with the timer's key, value and time. It can use the processor's stores and outputs, and set
// more timers. Records that it forwards carry the timer's time, and its errors are handled by the processor's
// [OnError] policy. A processor's timers fire in time order. Within one Timers, ties are broken by encoded key.
func NewTimers[K, V any](name string, key Serde[K], value Serde[V], fire func(*ProcessorContext, *Record[K, V]) error, opts ...TimerOption) *Timers[K, V] {
	o := collect(opts)
	value = o.migrated(serdeOf[V](value)).(Serde[V])
	return &Timers[K, V]{*o, processor.Timers[ProcessorContext, K, V]{Name: name, Key: serdeOf[K](key), Value: value, Fire: innerProcess(fire)}}
}

// Set schedules the timer for a key, replacing any existing one. The time is rounded down to whole milliseconds. A
// time in the past is treated as the present.
func (t *Timers[K, V]) Set(c *ProcessorContext, key K, at time.Time, value V) error {
	if t.options.sameKeys {
		if err := processor.CheckSameKey(&c.run, t.run.Name, key); err != nil {
			return err
		}
	}
	return t.run.Set(&c.run, key, at, value)
}

// Cancel removes the timer for a key, if there is one.
func (t *Timers[K, V]) Cancel(c *ProcessorContext, key K) error { return t.run.Cancel(&c.run, key) }

// When returns the time, in UTC, at which a key's timer is due. set is false if the key has no timer, or if its timer
// is currently firing.
func (t *Timers[K, V]) When(c *ProcessorContext, key K) (at time.Time, set bool, err error) {
	return t.run.When(&c.run, key)
}

func (t *Timers[K, V]) runtime() processor.Store { return &t.run }

func (t *Timers[K, V]) declare(top *Topology) int {
	r := &t.run
	return top.declareTimers(t, r.Name, &t.options, r.Fire != nil, r.Key, r.Value)
}

// declareTimers adds the store that holds a set of timers, and returns its node ID.
func (t *Topology) declareTimers(store ProcessorStore, name string, o *options, given bool, key, value run.Format) int {
	if id, known := t.stores[store]; known {
		t.mistake(name, "two processors declare these timers, but they can fire in only one: give each processor its own")
		return id
	}
	if !given {
		t.mistake(name, "the function passed to these timers is nil")
	}
	wall := o.idle != nil
	n := t.processorStoreNode(name, "timers", o, scheduleStore("timers", wall, key, value), key, value)
	n.Holds = prop.HoldsTimers
	n.Detail = clockText(wall)
	n.Routing = processorRouting(o.sameKeys, timers.IndexOwner, key)
	n.Rewrite = timers.EntryValues(backlog.FieldValues(value))
	addTimers(&n, wall)
	t.stores[store] = t.add(n, run.Code{Compile: run.NoRecords}) // the processor creates the store at run time
	return t.stores[store]
}

// addTimers marks a node as having wall-clock or event-time timers.
func addTimers(n *graph.Node, wall bool) {
	if wall {
		n.Clock = prop.WallTimers
	} else { // timers fire between records, so the records must be in order
		n.Time = prop.EventTimers
		n.Order = prop.TimeOrder
	}
}

// scheduleStore describes a store for timers or delayed records. Wall-clock times and event times aren't
// interchangeable, so the format's name includes the kind of clock.
func scheduleStore(kind string, wall bool, key, value run.Format) state.Spec {
	return state.Spec{KeyFormat: "schedule by " + clockText(wall), ValueFormat: kind + "(" + key.Name() + "," + value.Name() + ")"}
}

func clockText(wall bool) string {
	if wall {
		return "wall time"
	}
	return "event time"
}

// Delay holds each record until event time passes its due time, which the until function computes. It then emits the
// record with the due time as its timestamp. Records are emitted in order of due time, with ties in arrival order. A
// due time in the past is treated as the present.
//
//	reminders := orders.Delay("reminders", func(r *topology.Record[string, Order]) time.Time { return r.Time.Add(time.Hour) })
//
// Waiting records are kept on disk, in a store with the given name. If you need to cancel or replace them, use
// [Timers] instead. With [WallClock], records are emitted even if no others arrive.
//
//go:noinline
func (s *Stream[K, V]) Delay[_ onUse](name string, until func(*Record[K, V]) time.Time, opts ...TimerOption) *Stream[K, V] {
	op, in := s.out.delay(name, until != nil, collect(opts))
	encodable[K, V](in)
	return &Stream[K, V]{in.at(op.add(deferred.Delay(inputOf[K, V](in, op.policy), innerTime(until))))}
}

// delay returns a Delay operator along with its store's serdes.
func (s flow) delay(name string, given bool, o *options) (*operator, flow) {
	wall := o.idle != nil
	s.t.needs(given, name, "delay")
	s = s.stored(name, o)
	op := s.stateful(graph.Node{
		Name: name, Kind: "delay", Types: s.types(), Routing: routedBy(deferred.DelayOwner, s.key), Detail: clockText(wall),
		Rewrite: timers.EntryValues(backlog.RowValues(s.value)),
		Properties: prop.Properties{
			Role: prop.Step, Keys: prop.SameKeys, Emits: prop.Records, Order: prop.ArrivalOrder, State: prop.Queue, Past: prop.AllPast,
			Holds: prop.HoldsRecords, Time: prop.Timeless, Clock: prop.NoClock, Calls: prop.NoCalls,
		},
	}, o, scheduleStore("delayed", wall, s.key, s.value))
	addTimers(&op.node, wall)
	return op, s
}
