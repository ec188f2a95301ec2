package topology

import (
	"cmp"
	"fmt"
	"math/big"
	"reflect"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/aggregate"
	"github.com/leatlog/leat/topology/internal/operator/tables"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// Sum adds up the numbers that f extracts from each group's current rows, and keeps the sums in a store with the given name.
// A group that loses its last row has a sum of 0, unless you call [GroupedTable.DropEmpty].
//
//	owed := invoices.GroupBy("by-customer", Invoice.Customer).Sum("owed", Invoice.Cents)
//
// Floating-point sums are kept exactly, and rounded only when they are read. A deleted row therefore leaves no rounding
// error behind, even if its number was huge, infinite or NaN. Integers never wrap around: a sum that doesn't fit into N
// is an error.
//
// Sum calls f again to subtract a row's old value. So if you change f, raise the [Version] to recompute the sums.
func (g *GroupedTable[K, V]) Sum[N Number](name string, f func(V) N, opts ...StoreOption) *Table[K, N] {
	step := func(sum aggregate.ExactSum, found bool, r *run.Record[K, tables.Change[V]]) (aggregate.ExactSum, error) {
		c := &r.Value
		if !found {
			sum = aggregate.ExactSum{}
		}
		if sum.Count() == 0 && !c.HasNew {
			return sum, aggregate.ErrUnchanged
		}
		if sum.Count() > 0 && c.HasOld {
			sum = withNumber(sum, f(c.Old), -1)
		}
		if c.HasNew {
			sum = withNumber(sum, f(c.New), 1)
		}
		if g.dropsEmpty && sum.Count() == 0 {
			return sum, aggregate.ErrDelete
		}
		_, err := exactSumOf[N](sum)
		return sum, err
	}
	sums := aggregator[K, tables.Change[V], aggregate.ExactSum]{
		traits: g.traits("sum-table", f != nil), serde: aggregate.ExactSumSerde{Of: reflect.TypeFor[N]().Kind().String()}, step: step,
	}
	sums.fold = string(sums.kind)
	result := func(sum aggregate.ExactSum) N {
		n, _ := exactSumOf[N](sum) // step has checked that it fits
		return n
	}
	return newTable[K, N](resultsOf[K](aggregateByKey(g.changes, name, sums, g.withoutDrops(name, collect(opts))), result, nil))
}

// withNumber adds n to a sum if sign is 1, and removes n if sign is -1.
func withNumber[N Number](sum aggregate.ExactSum, n N, sign int64) aggregate.ExactSum {
	switch {
	case isFloat[N]():
		return sum.WithFloat(float64(n), sign)
	case n < 0:
		return sum.WithInteger(big.NewInt(int64(n)), sign)
	}
	return sum.WithInteger(new(big.Int).SetUint64(uint64(n)), sign)
}

// exactSumOf converts a sum to N. It returns an error if N is an integer type that is too small.
func exactSumOf[N Number](sum aggregate.ExactSum) (N, error) {
	if isFloat[N]() {
		return N(sum.Float()), nil
	}
	exact := sum.Integer()
	if n := N(exact.Int64()); exact.IsInt64() && n < 0 && int64(n) == exact.Int64() {
		return n, nil
	}
	if n := N(exact.Uint64()); exact.IsUint64() && n >= 0 && uint64(n) == exact.Uint64() {
		return n, nil
	}
	return 0, fmt.Errorf("the sum %v does not fit into %T: return a larger type, such as int64 or float64, from the function passed to Sum", exact, N(0))
}

// Min finds the smallest result of f among each group's current rows, and keeps it in a store with the given name. If the
// row with the minimum changes or is deleted, the next smallest value takes its place. A group that loses its last row
// is deleted.
//
//	cheapest := offers.GroupBy("by-product", Offer.Product).Min("cheapest", Offer.Cents)
//
// The table is updated only when a minimum changes. Like the built-in min, it yields NaN while any value is NaN.
//
// A second store, <name>-values, has a row for each distinct value in each group, so a group needn't fit into memory.
// [Migrate] can't convert those rows. If you change f or its type, raise the [Version] instead.
func (g *GroupedTable[K, V]) Min[N cmp.Ordered](name string, f func(V) N, opts ...StoreOption) *Table[K, N] {
	return newTable[K, N](extremeOfGroups[K](&g.groupedFlow, name, "min", f, opts))
}

// Max finds the largest result of f among each group's current rows. See [GroupedTable.Min].
func (g *GroupedTable[K, V]) Max[N cmp.Ordered](name string, f func(V) N, opts ...StoreOption) *Table[K, N] {
	return newTable[K, N](extremeOfGroups[K](&g.groupedFlow, name, "max", f, opts))
}

// extremeOfGroups adds the operators for the kind "min" or "max": one that sorts the values, and a table of its results.
//
//go:noinline
func extremeOfGroups[K, V any, N cmp.Ordered](g *groupedFlow, name string, kind graph.Kind, f func(V) N, opts []StoreOption) table {
	o := g.withoutDrops(name, collect(opts))
	values := g.sortedValues(name, kind, f != nil, serde.For[N](), o)
	sorted := values.add(tables.Extremes(inputOf[K, tables.Change[V]](g.changes, values.policy), f, kind == "max"))
	op, rows := flow{g.changes.t, sorted, g.changes.key, serde.For[N]()}.toTable(name, kind+"-table", state.Spec{}, o)
	op.node.Layout = "" // the rows are valid only together with the sorted values, so no other operator can take them over
	rows.node = op.addCode(tableCode(inputOf[K, N](rows, op.policy), tables.Table[K, N]))
	copyable[K, N](rows)
	return table{out: rows, hasStore: true}
}

// sortedValues returns the operator that keeps all values of each group for Min or Max.
func (g *groupedFlow) sortedValues(name string, kind graph.Kind, given bool, values run.Format, o *options) *operator {
	const suffix = "-values"
	t, key := g.changes.t, g.changes.key
	t.needs(given, name, kind+"-table")
	if len(o.migrations) > 0 {
		t.mistake(name, "Migrate can't convert the values that Min and Max keep sorted: remove it, and raise the Version instead")
	}
	if o.permanent != "" {
		t.mistake(name, "Permanent would keep only one of the two stores that Min and Max need: remove it")
	}
	own := &options{policy: o.policy, inMemory: o.inMemory, formerly: o.formerNameOf(suffix)}
	n := graph.Node{
		Name: name + suffix, Kind: kind + suffix, StoreSuffix: suffix, Properties: graph.PlainTables,
		Types: []plan.StoredType{stores.KeyType("keys", key), stores.KeyType("sorted values", values)}, Routing: routedBy(stores.SizedKey, key),
	}
	n.Emits = prop.Changes
	n.Past = prop.AllPast
	return g.changes.stateful(n, own, state.Spec{KeyFormat: "sorted(" + key.Name() + "," + values.Name() + ")", ValueFormat: "sorted-values"})
}

// withoutDrops returns the options of an aggregation that must not skip any change.
func (g *groupedFlow) withoutDrops(name string, o *options) *options {
	t := g.changes.t
	switch {
	case o.policy != nil && o.policy.policy.Skip:
		t.mistake(name, "its error policy drops changes, which would leave groups wrong forever: remove OnError, and filter the table before you group it")
	case o.policy == nil && t.policy.policy.Skip:
		o.policy = new(Fail())
	}
	return o
}
