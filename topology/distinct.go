package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/window"
)

// DistinctOption is an option of [Stream.Distinct]: [InMemory], [OnError], [Formerly].
type DistinctOption interface{ ofDistinct() }

func (withStore) ofDistinct() {}

// Distinct passes on the first record of each key at once. It drops and counts other records with
// that key until the time of the input partitions has advanced by within. Duplicates do not extend
// this time, and no record is late.
//
//	unique := payments.Distinct("seen-payments", 24*time.Hour)
//
// name is the name of the store for the keys, whose changelog is <app>-<name>-changelog. Records
// without a key or a value always pass. If the id of a record is in its value, use [SelectKey] and
// [Stream.Repartition] first.
func (s *Stream[K, V]) Distinct(name string, within time.Duration, opts ...DistinctOption) *Stream[K, V] {
	op := flowOf(s).distinct(name, within, opts)
	return streamAt(s, op.add(window.Distinct(inputOf(s, op.policy), within.Milliseconds())))
}

func (s *flow) distinct(name string, within time.Duration, opts []DistinctOption) *operator {
	t, o := s.t, collect(opts)
	if s.key == nil {
		t.complain(name, s.unwritable())
	}
	t.complain(name, lossy(s.key))
	if complaint := millisecondsComplaint("time range", within); complaint != "" {
		t.complain(name, complaint)
		within = time.Millisecond // the store would report it again
	}
	policy := t.policyOf(name, o)
	n := t.storeNode(name, "distinct", policy, o, state.Spec{
		Kind: state.Window, WindowSize: within, Retention: run.Total(within, within), KeyFormat: run.NameOf(s.key), ValueFormat: "seen",
	}, s.node)
	n.Ordered = true
	n.Detail, n.Windows = fmt.Sprintf("within %v", within), &plan.Windows{Kind: "tumbling", SizeMS: within.Milliseconds()}
	return &operator{t, n, policy}
}

// millisecondsComplaint returns what is wrong with a span of event time, or "".
func millisecondsComplaint(what string, d time.Duration) string {
	if d >= time.Millisecond && d%time.Millisecond == 0 {
		return ""
	}
	return fmt.Sprintf("the %s is %v: it must be whole milliseconds, at least one", what, d)
}
