package topology_test

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// byInitial groups values such as "a 1.5" by their first word, and keeps the rest.
func byInitial(top *topology.Topology) *topology.GroupedTable[string, string] {
	return top.From(in).ToTable("rows").GroupRows("groups", func(_, v string) (string, string) {
		group, rest, _ := strings.Cut(v, " ")
		return group, rest
	})
}

func writeAsText[V any](name string, table *topology.Table[string, V]) {
	table.MapValues(func(v V) string { return fmt.Sprint(v) }).To(topology.NewTopic(name, serde.String, serde.String))
}

func parseFloat(text string) float64 {
	f, _ := strconv.ParseFloat(text, 64)
	return f
}

// exactSum adds floats without rounding in between.
func exactSum(numbers []float64) float64 {
	var notFinite float64
	sum := new(big.Float).SetPrec(3000)
	for _, f := range numbers {
		if math.IsNaN(f) || math.IsInf(f, 0) {
			notFinite += f
		} else {
			sum.Add(sum, big.NewFloat(f))
		}
	}
	nearest, _ := sum.Float64()
	if notFinite != 0 {
		return notFinite
	}
	return nearest
}

// Generated programs use only small integers. Here, a deleted row must leave no trace, however awkward its value was.
func TestGroupsOfAwkwardValues(t *testing.T) {
	values := []string{"", "0", "-0", "0.1", "0.2", "-0.3", "1", "10", "1e300", "-1e300", "1.7e308", "5e-324", "NaN", "Inf", "-Inf"}
	top := topology.New()
	groups := byInitial(top).DropEmpty()
	writeAsText("sum", groups.Sum("sums", parseFloat))
	writeAsText("min", groups.Min("minima", parseFloat))
	writeAsText("max", groups.Max("maxima", parseFloat))
	writeAsText("first", groups.Min("first-texts", topology.Identity))
	writeAsText("last", groups.Max("last-texts", topology.Identity))
	d := newDriver(t, top)

	random := rand.New(rand.NewPCG(1, 0))
	rows, got := map[string]string{}, map[string]string{}
	for n := range int64(1500) {
		key := fmt.Sprint(random.IntN(7))
		if random.IntN(3) == 0 {
			delete(rows, key)
			d.send("in", gone(key, n))
		} else {
			rows[key] = []string{"a ", "ab "}[random.IntN(2)] + values[random.IntN(len(values))]
			d.send("in", rec(key, rows[key], n))
		}
		d.commit()
		if random.IntN(20) == 0 {
			d.restart()
		}
		for _, line := range d.output {
			line, _, _ = strings.Cut(line, " @")
			name, value, _ := strings.Cut(line, "=")
			got[name] = value
			if value == text(nil) {
				delete(got, name)
			}
		}
		d.output = nil
		if want := aggregatesOf(rows); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("after record %d, the rows are %q\ngot  %v\nwant %v", n, rows, got, want)
		}
	}
}

func aggregatesOf(rows map[string]string) map[string]string {
	members := map[string][]string{}
	for _, row := range rows {
		group, value, _ := strings.Cut(row, " ")
		members[group] = append(members[group], value)
	}
	all := map[string]string{}
	for group, texts := range members {
		var numbers []float64
		first, last := texts[0], texts[0]
		least, greatest := math.Inf(1), math.Inf(-1)
		for _, text := range texts {
			numbers = append(numbers, parseFloat(text))
			first, last = min(first, text), max(last, text)
			least, greatest = min(least, parseFloat(text)), max(greatest, parseFloat(text))
		}
		for name, result := range map[string]any{"sum": exactSum(numbers), "min": least, "max": greatest, "first": first, "last": last} {
			all[name+": "+group] = fmt.Sprint(result)
		}
	}
	return all
}

func TestOverflowOfATableSumIsNeverSkipped(t *testing.T) {
	top := topology.New(topology.OnError(topology.Skip()))
	writeAsText("sum", byInitial(top).Sum("sums", func(v string) int8 { return int8(parseFloat(v)) }))
	d := newDriver(t, top)
	// Subtracting the old value first would pass through 200, but the sum itself always fits.
	d.send("in", rec("1", "a -100", 1), rec("2", "a 100", 2), rec("3", "a 100", 3), rec("1", "a -73", 4))
	d.commit()
	d.expect("sum: a=127 @4")
	err := d.try("in", rec("4", "a 1", 5))
	if err == nil {
		err = d.settle()
	}
	if err == nil || !strings.Contains(err.Error(), "the sum 128 does not fit into int8") {
		t.Errorf("got error %v, want an overflow", err)
	}
}

// An aggregate that the user's function has set to nil has no row, but its group's rows are still counted.
func TestDropEmptyWithNilAggregates(t *testing.T) {
	change := func(sign int) func(*int, string) *int {
		return func(sum *int, v string) *int {
			n := sign * int(parseFloat(v))
			if sum != nil {
				n += *sum
			}
			if n == 0 {
				return nil
			}
			return &n
		}
	}
	top := topology.New()
	writeAsText("sum", byInitial(top).DropEmpty().Aggregate("sums", change(1), change(-1)).MapValues(func(n *int) int { return *n }))
	d := newDriver(t, top)
	d.send("in", rec("1", "a 0", 1))
	d.commit()
	d.restart()
	d.output = nil
	d.send("in", rec("2", "a 5", 2), gone("1", 3))
	d.commit()
	d.expect("sum: a=5 @3")
	d.send("in", gone("2", 4))
	d.commit()
	d.expect("sum: a=" + text(nil) + " @4")
}

func TestMistakesOfBuiltInTableAggregates(t *testing.T) {
	top := topology.New()
	groups := byInitial(top)
	groups.Sum[int64]("no-sum", nil)
	groups.Min[int64]("no-min", nil)
	groups.Sum("skips", parseFloat, topology.OnError(topology.Skip()))
	groups.Reduce("drops", func(a, _ string) string { return a }, func(a, _ string) string { return a }, topology.OnError(topology.DeadLetter("dead")))
	groups.Max("migrates", parseFloat, topology.Migrate(2, func(f float64) float64 { return f }))
	groups.Max("lasts", parseFloat, topology.Permanent("facts"))
	_, err := top.Build()
	golden(t, "mistakes-table-aggregates.txt", err.Error()+"\n")
}

func TestDefaultPolicyDoesNotDropChangesOfGroups(t *testing.T) {
	top := topology.New(topology.OnError(topology.Skip()))
	writeAsText("sums", byInitial(top).Aggregate("sums", func(int, string) int { panic("a bug") }, func(sum int, _ string) int { return sum }))
	d := newDriver(t, top)
	d.isolating = true
	d.restart()
	if err := d.try("in", rec("ann", "1", 1)); err == nil || !strings.Contains(err.Error(), "a bug") {
		t.Errorf("got %v", err)
	}
}

// cartsOfItems collects each key's values in a map, which it changes in place.
func cartsOfItems(top *topology.Topology) *topology.Table[string, map[string]bool] {
	return top.From(in).GroupByKey().Aggregate("carts", func(items map[string]bool, item string) map[string]bool {
		if items == nil {
			items = map[string]bool{}
		}
		items[item] = true
		return items
	})
}

func TestGroupsOfAggregatesThatChangeInPlace(t *testing.T) {
	top := topology.New()
	all := cartsOfItems(top).GroupBy("all", func(map[string]bool) string { return "shop" })
	writeAsText("items", all.Sum("item-counts", func(items map[string]bool) int { return len(items) }))
	d := newDriver(t, top)
	for n, item := range []string{"a", "b", "c"} {
		d.send("in", rec("ann", item, 1))
		d.commit()
		d.expect(fmt.Sprintf("items: shop=%d @1", n+1))
	}
}
