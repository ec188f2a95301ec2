package schedule_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
)

const (
	day = int64(24 * time.Hour / time.Millisecond)
	// today is far enough from 1970 for records from years ago.
	today = 20_000 * day
)

// pricesPerDay looks up a price for each record in the topic "between", and writes the day and its prices when the day has ended.
func pricesPerDay(t *testing.T) *plan.Physical {
	return build(t, func(top *topology.Topology) {
		prices := top.From(topic("prices"), topology.TimeGuards(0, 0)).ToTable("price")
		top.From(topic("between")).JoinTable(prices, func(sale, price string) string { return sale + price }).
			GroupByKey().Window(topology.Tumbling(24*time.Hour).Grace(0)).Reduce("days", func(a, b string) string { return a + b }, topology.OnWindowClose()).
			Stream().Map(func(k topology.WindowedKey[string], sales string) (string, string) {
			return k.Key, fmt.Sprint((k.Start-today)/day, ":", sales)
		}).To(topic("out"))
	})
}

func TestHandedOverTimesPassTheGuards(t *testing.T) {
	const future = today + 30_000*day
	claim := func(timestamp int64, value string, h plan.Handover) plan.Record {
		r := at(timestamp, "tea", value)
		r.Headers = []plan.Header{{Key: plan.HeaderHandover, Value: h.Append(nil, timestamp)}}
		return r
	}
	honest := func(timestamp int64, value string) plan.Record {
		return claim(timestamp, value, plan.Handover{Time: timestamp, Watermark: timestamp})
	}
	a := honest(today+1, "a")
	wrongTime := claim(today+2, "x", plan.Handover{Time: future, Watermark: plan.NoTime})
	for name, c := range map[string]struct {
		first []plan.Record
		want  string
	}{
		"time":                 {[]plan.Record{a, wrongTime}, "0:a1x1b1"},
		"time, twice in a row": {[]plan.Record{a, wrongTime, wrongTime}, "0:a1x1x1b1"},
		"time, at the start":   {[]plan.Record{wrongTime}, "0:x1b1"},
		"watermark":            {[]plan.Record{a, claim(today+2, "x", plan.Handover{Time: today + 2, Watermark: future})}, "0:a1x1b1"},
		"timestamp too":        {[]plan.Record{a, honest(future, "x")}, "0:a1b1"},
		"held-back record":     {[]plan.Record{a, claim(future, "x", plan.Handover{Time: today + 2, Watermark: today, Early: true})}, "0:a1b1"},
	} {
		in := schedule.Input{Records: map[string][][]plan.Record{
			"between": {append(c.first, honest(today+3, "b"), honest(today+day+1, "c"), honest(today+2*day+1, "d"))},
			"prices":  {{at(today, "tea", "1"), at(today+day, "tea", "2")}},
		}}
		for seed := range uint64(5) {
			o, err := schedule.Run(pricesPerDay(t), in, seed, schedule.Options{Present: today + 3*day})
			if err != nil {
				t.Fatal(err)
			}
			if got, want := inOrder(o), c.want+" 1:c2"; got != want || len(o.Dropped) > 0 || !warns(o, "closes no windows") {
				t.Errorf("a wrong %s, seed %d: got %q, want %q; dropped %v, warnings %q", name, seed, got, want, o.Dropped, o.Warnings)
			}
		}
	}
}

func TestGuardsLetAnotherAppsOutputPass(t *testing.T) {
	copied := func(top *topology.Topology) { top.From(topic("sales")).To(topic("between")) }
	for name, c := range map[string]struct {
		writer func(*topology.Topology)
		days   []int64
		want   string
	}{
		"history with a gap of years": {copied, []int64{-900, -899, 2, 3, 4}, "-900:a1 -899:b1 2:c2 3:d2"},
		"a record from years ago":     {copied, []int64{0, 1, -900, 2, 3}, "0:a1 1:b1 2:d2"},
		"timers that fire months later": {func(top *topology.Topology) {
			later := func(r *topology.Record[string, string]) time.Time { return r.Time.AddDate(0, 0, 90) }
			top.From(topic("sales"), topology.TimeGuards(0, 0)).Delay("later", later).To(topic("between"))
		}, []int64{-90, -89, -88, -87, 100}, "0:a1 1:b1 2:c2"},
		"rows that were loaded first": {func(top *topology.Topology) {
			top.From(topic("loaded"), topology.LoadFirst()).ToTable("rows").Stream().Merge(top.From(topic("sales"))).To(topic("between"))
		}, []int64{2, 3}, "2:a2"},
	} {
		in := schedule.Input{Records: map[string][][]plan.Record{
			"sales":  {nil},
			"loaded": {{at(today, "coffee", "row")}},
			"prices": {{at(0, "tea", "1"), at(today+2*day, "tea", "2")}},
		}}
		for i, d := range c.days {
			in.Records["sales"][0] = append(in.Records["sales"][0], at(today+d*day+1, "tea", string(rune('a'+i))))
		}
		o, err := schedule.Run(build(t, c.writer), in, 1, schedule.Options{Calm: true, Chain: []*plan.Physical{pricesPerDay(t)}})
		if err != nil {
			t.Fatal(err)
		}
		if got := inOrder(o); got != c.want || warns(o, "between-0") {
			t.Errorf("%s: got %q, want %q; warnings %q", name, got, c.want, o.Warnings)
		}
	}
}
