package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/window"
)

// Suppression defines how long [Table.Suppress] holds back updates, and how many it may hold. Create one with
// [UntilTimeLimit].
type Suppression struct {
	limit time.Duration
	// records and bytes limit the held updates. 0 means no limit, and -1 means that the user passed an invalid limit.
	records, bytes int64
	early          bool
}

// UntilTimeLimit emits at most one update per key in each period of event time. A key's first update starts the
// period, and its latest update is emitted once event time has advanced by limit. With a limit of 0, every update is
// emitted.
func UntilTimeLimit(limit time.Duration) Suppression { return Suppression{limit: limit} }

// MaxRecords limits how many keys may have an update held back in each partition. If the limit is exceeded, the task fails,
// unless you use [Suppression.EmitEarly]. By default there is no limit, and updates that don't fit in memory stay on disk.
func (s Suppression) MaxRecords(n int64) Suppression {
	s.records = limit(n)
	return s
}

// MaxBytes limits the total size of the keys and values that are held back in each partition. If the limit is
// exceeded, the task fails, unless you use [Suppression.EmitEarly].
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

// EmitEarly emits the oldest updates ahead of time when MaxRecords or MaxBytes is exceeded, instead of failing the
// task.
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

// Suppress reduces the rate of a table's updates by holding them back in a store with the given name. Versioned
// tables can't be suppressed.
//
//	calm := counts.Suppress("calm-counts", topology.UntilTimeLimit(time.Minute))
//
// Suppress uses event time, so its output depends only on the input. This also means that an update isn't released
// until later records arrive.
func (t *Table[K, V]) Suppress[_ onUse](name string, s Suppression, opts ...StoreOption) *Table[K, V] {
	return newTable[K, V](suppress[K, V](t.table, name, s, opts))
}

// Suppress reduces the rate of updates for each key and window. See [Table.Suppress]. If you want only each window's
// final result, pass [OnWindowClose] to the aggregation instead.
func (t *WindowedTable[K, V]) Suppress[_ onUse](name string, s Suppression, opts ...StoreOption) *WindowedTable[K, V] {
	return newWindowedTable[K, V](suppress[WindowedKey[K], V](t.table, name, s, opts))
}

// suppress adds a Suppress operator, and returns the resulting table.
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

// suppress validates the rule, and returns a Suppress operator along with its store's serdes.
func (t table) suppress(name string, rule Suppression, o *options) (*operator, flow) {
	s := t.out.stored(name, o)
	s.t.complain(name, rule.complaint())
	if t.versioned {
		s.t.mistake(name, "%q is versioned and cannot be suppressed: convert it with Stream and ToTable, and suppress the result", s.name())
	}
	if t.isFinal() {
		s.t.mistake(name, "%q emits each window only once, when it closes, so there is nothing to suppress: remove Suppress", s.name())
	}
	op := s.stateful(graph.Node{
		Name: name, Kind: "suppress", Types: s.types(), Routing: routedBy(window.SuppressionOwner, s.key), Detail: rule.describe(), Wait: rule.limit,
		Rewrite: window.SuppressedValues(s.value),
		Properties: prop.Properties{
			Role: prop.Step, Keys: prop.SameKeys, Emits: prop.Rows, Order: prop.TimeOrder, State: prop.FromInputs, Past: prop.NoPast,
			Holds: prop.HoldsUpdates, Time: prop.EventTimers, Clock: prop.NoClock, Calls: prop.NoCalls,
		},
	}, o, state.Spec{KeyFormat: s.key.Name(), ValueFormat: "suppressed(" + s.value.Name() + ")"})
	return op, s
}
