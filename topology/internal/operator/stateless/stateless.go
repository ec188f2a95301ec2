package stateless

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// Filter passes on the records that f accepts.
//
//go:noinline
func Filter(spec *run.AnyInput, f func(run.AnyRecord) (bool, error)) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		records := spec.Records
		next := run.NextAny(i, n, records)
		in := run.NewInlet(i, n, spec)
		in.AllowTrials()
		peeks := n.Calls == prop.ForEffects
		if peeks && i.Graph.WithoutEffects {
			return run.AnySink{Records: records, Process: next.Send}
		}
		reject := i.Rejections(n, next)
		return run.AnySink{Records: records, Process: func(r run.AnyRecord) error {
			repeatsEffect := peeks && (i.HasPassed(n.ID) || i.Repeating || i.Predicting)
			if records.Envelope(r).NullValue || repeatsEffect {
				return next.Send(r)
			}
			keep, err := f(r)
			if err != nil {
				return in.HandleAny(err, r)
			}
			switch {
			case keep || i.Resender.SkipsFilters():
				return next.Send(r)
			case reject != nil:
				return reject(r)
			}
			return nil
		}}
	}
}

// Map replaces keys and values.
//
//go:noinline
func Map[K, V, K2, V2 any](spec run.Input[K, V], f func(*run.Record[K, V]) (K2, V2, error)) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[K2, V2](i, n)
		in := run.NewInlet(i, n, run.Erase(spec))
		out := new(run.Record[K2, V2])
		return run.Sink[K, V](func(r *run.Record[K, V]) error {
			if r.NullValue {
				return in.Drop(plan.DropNullValue)
			}
			var err error
			out.Key, out.Value, err = f(r)
			if err != nil {
				return in.Handle(err, r)
			}
			out.Time = r.Time
			out.Headers = r.Headers
			return next.Send(out)
		})
	}
}

// MapValues replaces values.
//
//go:noinline
func MapValues[K, V, V2 any](spec run.Input[K, V], f func(*run.Record[K, V]) (V2, error)) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[K, V2](i, n)
		in := run.NewInlet(i, n, run.Erase(spec))
		in.AllowTrials()
		out := new(run.Record[K, V2])
		null := run.NullRecord[K, V2]()
		return run.Sink[K, V](func(r *run.Record[K, V]) error {
			if r.NullValue {
				*out = null
			} else {
				value, err := f(r)
				if err != nil {
					return in.Handle(err, r)
				}
				out.Value = value
				out.NullValue = false
			}
			out.Key = r.Key
			out.NullKey = r.NullKey
			out.Time = r.Time
			out.Headers = r.Headers
			return next.Send(out)
		})
	}
}

// FlatMap replaces each record by any number of records.
//
//go:noinline
func FlatMap[K, V, K2, V2 any, P ~struct {
	Key   K2
	Value V2
}](spec run.Input[K, V], f func(K, V) []P) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[K2, V2](i, n)
		in := run.NewInlet(i, n, run.Erase(spec))
		out := new(run.Record[K2, V2])
		at := i.Element(n)
		return run.Sink[K, V](func(r *run.Record[K, V]) error {
			if r.NullValue {
				return in.Drop(plan.DropNullValue)
			}
			pairs := f(r.Key, r.Value)
			out.Time = r.Time
			out.Headers = r.Headers
			for j := range pairs {
				*at = j
				if i.Redrive.Skips(n.ID, j) {
					continue
				}
				p := run.Pair[K2, V2](pairs[j])
				out.Key = p.Key
				out.Value = p.Value
				if err := next.Send(out); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// FlatMapValues replaces each value by any number of values.
//
//go:noinline
func FlatMapValues[K, V, V2 any](spec run.Input[K, V], f func(V) []V2) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[K, V2](i, n)
		in := run.NewInlet(i, n, run.Erase(spec))
		in.AllowTrials()
		out := new(run.Record[K, V2])
		at := i.Element(n)
		return run.Sink[K, V](func(r *run.Record[K, V]) error {
			if r.NullValue {
				return in.Drop(plan.DropNullValue)
			}
			values := f(r.Value)
			out.Key = r.Key
			out.NullKey = r.NullKey
			out.Time = r.Time
			out.Headers = r.Headers
			for j := range values {
				*at = j
				if i.Redrive.Skips(n.ID, j) {
					continue
				}
				out.Value = values[j]
				if err := next.Send(out); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// Split sends each record to the first branch whose predicate matches, or to the last branch if none does. The node's
// readers must be the branches, in order.
//
//go:noinline
func Split[K, V any](spec run.Input[K, V], predicates []func(V) bool) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		in := run.NewInlet(i, n, run.Erase(spec))
		in.AllowTrials()
		var branches []*run.Outlet[K, V]
		for _, reader := range i.Graph.Readers(n.ID) {
			branches = append(branches, run.Side[K, V](i, reader))
		}
		return run.Sink[K, V](func(r *run.Record[K, V]) error {
			if r.NullValue {
				return in.Drop(plan.DropNullValue)
			}
			chosen := slices.IndexFunc(predicates, func(p func(V) bool) bool { return p(r.Value) })
			if chosen < 0 {
				chosen = len(predicates)
			}
			return branches[chosen].Send(r)
		})
	}
}

// Route sends each record to the branch for the topic that choose returns. The node's readers must be the branches, in the
// order of topics.
//
//go:noinline
func Route[K, V any](spec run.Input[K, V], topics []string, choose func(*run.Record[K, V]) string) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		in := run.NewInlet(i, n, run.Erase(spec))
		branches := map[string]*run.Outlet[K, V]{}
		for j, reader := range i.Graph.Readers(n.ID) {
			branches[topics[j]] = run.Side[K, V](i, reader)
		}
		return run.Sink[K, V](func(r *run.Record[K, V]) error {
			topic := choose(r)
			if branch, found := branches[topic]; found {
				return branch.Send(r)
			}
			remedy := "add it to the topics of ToTopics"
			if in.NoValue(r) {
				remedy += ", or choose by key, because this record is a deletion and has no value"
			}
			return in.Handle(fmt.Errorf("the function chose topic %s, which is unknown: %s", run.KeyText(topic), remedy), r)
		})
	}
}

// GroupByKey drops records without a key or value.
//
//go:noinline
func GroupByKey[K, V any](spec run.Input[K, V]) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[K, V](i, n)
		in := run.NewUnguardedInlet(i, n, run.Erase(spec))
		return run.Sink[K, V](func(r *run.Record[K, V]) error {
			switch {
			case in.NoKey(r):
				return in.Drop(plan.DropNullKey)
			case in.NoValue(r):
				return in.Drop(plan.DropNullValue)
			}
			return next.Send(r)
		})
	}
}

// GroupBy re-keys records. It drops a record if its value or its new key is null.
//
//go:noinline
func GroupBy[K, V, K2 any](spec run.Input[K, V], f func(V) K2) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[K2, V](i, n)
		in := run.NewInlet(i, n, run.Erase(spec))
		out := new(run.Record[K2, V])
		nullKey := run.NullCheck[K2]()
		return run.Sink[K, V](func(r *run.Record[K, V]) error {
			if in.NoValue(r) {
				return in.Drop(plan.DropNullValue)
			}
			key := f(r.Value)
			if run.IsNull(nullKey, key) {
				return in.Drop(plan.DropNullKey)
			}
			*out = run.Record[K2, V]{Key: key, Value: r.Value, Time: r.Time, Headers: r.Headers}
			return next.Send(out)
		})
	}
}

// DropWindow strips the window from each key. It discards tombstones, because they delete only one window rather than
// the whole key.
//
//go:noinline
func DropWindow[K, V any](spec run.Input[serde.WindowedKey[K], V]) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[K, V](i, n)
		in := run.NewUnguardedInlet(i, n, run.Erase(spec))
		out := new(run.Record[K, V])
		return run.Sink[serde.WindowedKey[K], V](func(r *run.Record[serde.WindowedKey[K], V]) error {
			if in.NoValue(r) {
				return nil
			}
			*out = run.Record[K, V]{Key: r.Key.Key, Value: r.Value, Time: r.Time}
			return next.Send(out)
		})
	}
}

// ByWindow maps each final window result with f, and sets its timestamp to the window's start. This lets a downstream
// aggregation collect the results per window, even if windows overlap. Tombstones are discarded.
//
//go:noinline
func ByWindow[K, V, G, E any](spec run.Input[serde.WindowedKey[K], V], f func(K, V) (G, E)) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[G, E](i, n)
		in := run.NewInlet(i, n, run.Erase(spec))
		out := new(run.Record[G, E])
		return run.Sink[serde.WindowedKey[K], V](func(r *run.Record[serde.WindowedKey[K], V]) error {
			if in.NoValue(r) {
				return nil
			}
			out.Key, out.Value = f(r.Key.Key, r.Value)
			out.Time = run.At(r.Key.Start)
			return next.Send(out)
		})
	}
}

// Resize gives the window in each key a new length, in milliseconds. Its start stays the same.
//
//go:noinline
func Resize[K, V any](size int64) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[serde.WindowedKey[K], V](i, n)
		out := new(run.Record[serde.WindowedKey[K], V])
		return run.Sink[serde.WindowedKey[K], V](func(r *run.Record[serde.WindowedKey[K], V]) error {
			*out = *r
			out.Key.End = r.Key.Start + size
			return next.Send(out)
		})
	}
}

// Into replaces each value with a function that updates an aggregate. newUpdate is called once, with the address of
// the variable that will point to the current record. Functions can't be encoded, so a dead letter contains the
// original record instead.
//
//go:noinline
func Into[K, V, U any](spec run.Input[K, V], newUpdate func(current **run.Record[K, V]) U) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[K, U](i, n)
		in := run.NewInlet(i, n, run.Erase(spec))
		out := new(run.Record[K, U])
		current := new(*run.Record[K, V])
		run.StandIn(in, out, current)
		update := newUpdate(current)
		return run.Sink[K, V](func(r *run.Record[K, V]) error {
			*current = r
			*out = run.Record[K, U]{Key: r.Key, Value: update, Time: r.Time, Headers: r.Headers}
			return next.Send(out)
		})
	}
}
