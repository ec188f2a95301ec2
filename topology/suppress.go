package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/window"
)

// Suppression defines how long the updates of a table are held back, and how many. [UntilTimeLimit] returns one.
type Suppression struct {
	limit time.Duration
	// records and bytes are the limits, 0 for none and -1 for an invalid one.
	records, bytes int64
	early          bool
}

// UntilTimeLimit holds the updates of a key back until event time has advanced by limit since the
// first of them. Then it emits the last one. With a limit of 0 it emits each update.
func UntilTimeLimit(limit time.Duration) Suppression { return Suppression{limit: limit} }

// MaxRecords limits the number of keys in each partition whose updates are held back. Above the
// limit the task fails, unless you use [Suppression.EmitEarly]. By
// default there is no limit: the updates are in the store, and only some of them in memory.
func (s Suppression) MaxRecords(n int64) Suppression {
	s.records = limit(n)
	return s
}

// MaxBytes is like [Suppression.MaxRecords] for the size of the keys and values.
func (s Suppression) MaxBytes(n int64) Suppression {
	s.bytes = limit(n)
	return s
}

func limit(n int64) int64 {
	if n < 1 {
		return -1
	}
	return n
}

// EmitEarly emits the oldest updates when a limit is exceeded.
func (s Suppression) EmitEarly() Suppression {
	s.early = true
	return s
}

// describe returns a description such as "until time limit 1m0s, at most 1000 records".
func (s Suppression) describe() string {
	text := fmt.Sprintf("until time limit %v", s.limit)
	if s.records > 0 {
		text += fmt.Sprintf(", at most %d records", s.records)
	}
	if s.bytes > 0 {
		text += fmt.Sprintf(", at most %d bytes", s.bytes)
	}
	if s.early {
		text += ", then early"
	}
	return text
}

// complaint returns what is wrong with the suppression, or "".
func (s Suppression) complaint() string {
	switch {
	case s.limit < 0 || s.limit%time.Millisecond != 0:
		return fmt.Sprintf("the time limit is %v: it must be whole milliseconds, and not negative", s.limit)
	case s.records < 0 || s.bytes < 0:
		return "MaxRecords and MaxBytes must be at least 1: remove them for no limit"
	case s.early && s.records == 0 && s.bytes == 0:
		return "EmitEarly needs MaxRecords or MaxBytes"
	}
	return ""
}

// Suppress returns the table with some updates held back. name is the name of the store that keeps
// them, whose changelog is <app>-<name>-changelog. Versioned tables cannot be suppressed.
//
//	calm := counts.Suppress("calm-counts", topology.UntilTimeLimit(time.Minute))
//
// Only event time counts. So an update is emitted only when later records arrive. Which updates are emitted depends only on the input.
func (t *Table[K, V]) Suppress[_ onUse](name string, s Suppression, opts ...StoreOption) *Table[K, V] {
	return &Table[K, V]{suppress[K, V](t.table, name, s, opts)}
}

// Suppress is [Table.Suppress] for a table with windows. To get only the final result of each window, give the aggregation the
// option [OnWindowClose] instead.
func (t *WindowedTable[K, V]) Suppress[_ onUse](name string, s Suppression, opts ...StoreOption) *WindowedTable[K, V] {
	return &WindowedTable[K, V]{suppress[WindowedKey[K], V](t.table, name, s, opts)}
}

// suppress adds a suppression.
//
//go:noinline
func suppress[K, V any](t table, name string, s Suppression, opts []StoreOption) table {
	op, held := t.suppress(name, s, collect(opts))
	encodable[K, V](held)
	if s.early {
		op.node.OutsideOfModel = []string{"EmitEarly"}
	}
	rule := window.Suppression{Limit: s.limit.Milliseconds(), Records: s.records, Bytes: s.bytes, Early: s.early}
	t.out = held.at(op.add(window.Suppress(inputOf[K, V](held, op.policy), rule)))
	t.suppressed = true
	return t
}

// suppress returns the operator of a suppression, and the serdes of its store.
func (t table) suppress(name string, rule Suppression, o *options) (*operator, flow) {
	s := t.out.stored(name, o)
	s.t.complain(name, rule.complaint())
	if t.versioned {
		s.t.mistake(name, "%q is versioned and cannot be suppressed: make a ToTable of its stream, and suppress that", s.name())
	}
	if t.isFinal() {
		s.t.mistake(name, "%q emits each window only once, when it closes, so there is nothing to suppress: remove Suppress", s.name())
	}
	op := s.stateful(graph.Node{
		Name: name, Kind: "suppress", Types: s.types(), Routing: routedBy(window.SuppressionOwner, s.key), Detail: rule.describe(), Wait: rule.limit,
		Properties: prop.Properties{
			Role: prop.Step, Keys: prop.SameKeys, Emits: prop.Rows, Order: prop.TimeOrder, State: prop.FromInputs, Past: prop.NoPast,
			Holds: prop.HoldsUpdates, Time: prop.EventTimers, Clock: prop.NoClock, Calls: prop.NoCalls,
		},
	}, o, state.Spec{KeyFormat: s.key.Name(), ValueFormat: "suppressed(" + s.value.Name() + ")"})
	return op, s
}
