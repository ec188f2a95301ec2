package console

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// rollupTopology sums up sales by ten seconds, minutes and hours, with many operators that have no name.
func rollupTopology() *topology.Topology {
	t := topology.New()
	cents := t.From(sales).Filter(func(s sale) bool { return s.Cents > 0 }).MapValues(func(s sale) int64 { return s.Cents })
	for _, size := range []time.Duration{10 * time.Second, time.Minute, time.Hour} {
		name := "rollup-" + map[time.Duration]string{10 * time.Second: "10s", time.Minute: "1m", time.Hour: "1h"}[size]
		all := cents.Repartition(name + "-keys").GroupByKey()
		sums := all.Window(topology.Tumbling(size)).Aggregate(name, func(sum, n int64) int64 { return sum + n }, topology.OnWindowClose())
		sums.To(topology.NewTopic("sums", serde.Windowed(serde.String, size), serde.Int64))
		if size < time.Hour {
			cents = sums.Stream().SelectKey(func(int64) string { return "all" })
		}
	}
	return t
}

func TestUnnamedOperatorsAreFolded(t *testing.T) {
	top := topology.New()
	all := func(sale) bool { return true }
	kept := top.From(sales).Filter(all).Peek(func(sale) {}).Filter(all, topology.Named("named")).Filter(all)
	kept.Filter(all).Merge(kept).To(topology.NewTopic("out", sales.Key, sales.Value))
	p, err := top.Build()
	must(t, err)
	a := &app{graph: status.NewGraph(plan.Open(p), "app")}
	arrows := func() (texts []string) {
		for _, arrow := range (topologyData{Operators: a.operators(), Edges: a.graph.Edges}).Drawing().Arrows {
			texts = append(texts, fmt.Sprintf("%s (%s) %s", arrow.From, arrow.Steps(), a.graph.Operator(arrow.To).KindLabel))
		}
		slices.Sort(texts)
		return texts
	}
	want := "named (filter › filter) merge, named (filter) merge, named.filter.filter.merge () to, sales (filter › peek) filter"
	if got := strings.Join(arrows(), ", "); got != want {
		t.Errorf("got %s", got)
	}
	a.graph.Operator("sales.filter").Drop(string(plan.DropError), 1)
	if got := arrows(); !slices.Contains(got, "sales.filter (peek) filter") {
		t.Errorf("an operator that loses records has no box: %q", got)
	}
}

func TestBrowserFitsAndZoomsTheGraph(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	needBrowser(t)
	f := newFixture(t)
	f.topic("sales", 1)
	f.topic("sums", 1)
	f.run("rollup", rollupTopology())
	b := f.open("/apps/rollup")
	const canvas, scale = `document.querySelector(".canvas")`, `document.querySelector(".graph").getScreenCTM().a`
	const fits = canvas + ".scrollWidth <= " + canvas + ".clientWidth && " + canvas + ".scrollHeight <= " + canvas + ".clientHeight && " + canvas + ".clientHeight < innerHeight"
	for _, width := range []int{1440, 390} {
		b.Resize(width, 700)
		b.Await(fits)
		fitted := b.Eval(scale).(float64)
		b.click("[data-zoom]", "+")
		b.Await("%s > %v && !(%s) && document.documentElement.scrollWidth <= innerWidth", scale, 1.4*fitted, fits)
		b.Eval(`document.querySelector(".stats dd").textContent = "old"`)
		b.Await(`document.querySelector(".stats dd").textContent !== "old" && %s > %v`, scale, 1.4*fitted) // the zoom survives an update
		b.click("[data-zoom]", "Fit")
		b.Await(fits)
	}

	fitted := b.Eval(scale).(float64)
	b.Call("Emulation.setTouchEmulationEnabled", params{"enabled": true, "maxTouchPoints": 2}, nil)
	b.Eval(canvas + `.scrollIntoView({block: "center"})`)
	for i, kind := range []string{"touchStart", "touchMove", "touchMove"} {
		b.Call("Input.dispatchTouchEvent", params{"type": kind, "touchPoints": []params{{"x": 165 - 30*i, "y": 350, "id": 1}, {"x": 225 + 30*i, "y": 350, "id": 2}}}, nil)
	}
	b.Await("%s > %v", scale, 1.4*fitted)

	boxes := b.Eval(`document.querySelectorAll(".box").length`)
	b.follow("#graph footer a", "Unfold")
	b.Await(`document.querySelectorAll(".box").length > %v`, boxes)
}
