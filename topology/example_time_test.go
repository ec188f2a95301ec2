package topology_test

import (
	"cmp"
	"fmt"
	"log"
	"strings"
	"time"
	_ "time/tzdata"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// This topology counts each shop's orders per day, in Berlin time.
func ExampleDays() {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		log.Fatal(err)
	}
	t := topology.New()
	orders := t.From(topology.NewTopic("orders", serde.String, serde.String))
	daily := orders.GroupByKey().Window(topology.Days(berlin).Grace(time.Hour)).Count("daily")
	daily.To(topology.NewTopic("report", serde.Calendar(serde.String), serde.Int64))
	fmt.Println(t.Describe())
	// Output:
	// sub-topology 0: reads orders; writes report
	//   from            orders                  topic orders
	//     group-by-key  orders.group-by-key     <- orders
	//   count           daily                   <- orders.group-by-key; store daily; days in Europe/Berlin, grace 1h0m0s, emits on update
	//     stream        daily.stream            <- daily
	//     to            daily.stream.to.report  <- daily.stream; topic report
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: orders
	//   intermediate table updates in these topics: report
	//  <nil>
}

// The evening's last minute is reported 40 seconds after it ends, instead of waiting for the next morning's first
// order.
func ExampleWallClock_windows() {
	t := topology.New()
	orders := t.From(topology.NewTopic("orders", serde.String, serde.String))
	minutes := orders.GroupByKey().Window(topology.Tumbling(time.Minute))
	counts := minutes.Count("counts", topology.OnWindowClose(), topology.WallClock(30*time.Second))
	counts.To(topology.NewTopic("report", serde.Windowed(serde.String, time.Minute), serde.Int64))
	fmt.Println(t.Describe())
	// Output:
	// sub-topology 0: reads orders; writes report
	//   from            orders                   topic orders
	//     group-by-key  orders.group-by-key      <- orders
	//   count           counts                   <- orders.group-by-key; store counts; tumbling 1m0s, grace 10s, emits on close or when idle for 30s
	//     stream        counts.stream            <- counts
	//     to            counts.stream.to.report  <- counts.stream; topic report
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: orders
	//   nondeterministic features that the program uses: counts (the clock)
	//  <nil>
}

// Carts are deleted a day after their last update, even if no more records arrive.
func ExampleWallClock() {
	t := topology.New()
	updates := t.From(topology.NewTopic("updates", serde.String, serde.String))
	carts := updates.ToTable("carts", topology.TTL(24*time.Hour), topology.WallClock(0))
	carts.To(topology.NewTopic("current", serde.String, serde.String))
	fmt.Println(t.Describe())
	// Output:
	// sub-topology 0: reads updates; writes current
	//   from      updates                  topic updates
	//   to-table  carts                    <- updates; store carts; time-to-live 24h0m0s of wall time
	//     stream  carts.stream             <- carts
	//     to      carts.stream.to.current  <- carts.stream; topic current
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: updates
	//   nondeterministic features that the program uses: carts (the clock)
	//   intermediate table updates in these topics: current
	//  <nil>
}

// This topology counts page views by minute, hour and day. A view that is too late for its minute still counts toward
// its hour and day, as long as those windows are open.
func ExampleWindowedTable_RepeatIn() {
	views := topology.NewTopic("views", serde.String, serde.String) // by page

	t := topology.New()
	minutes := t.From(views).GroupByKey().
		Window(topology.Tumbling(time.Minute).Grace(10*time.Second)).
		Count("minutes", topology.OnWindowClose())
	hours := minutes.RepeatIn("hours", topology.Tumbling(time.Hour))
	days := hours.RepeatIn("days", topology.Days(time.UTC).Grace(time.Hour))
	days.To(topology.NewTopic("daily", serde.Calendar(serde.String), serde.Int64))

	p, err := t.Build()
	if err != nil {
		log.Fatal(err)
	}
	for line := range strings.Lines(p.Describe()) {
		if _, store, found := strings.Cut(line, "; store "); found {
			fmt.Print(store)
		}
	}
	// Output:
	// minutes; tumbling 1m0s, grace 10s, emits on close
	// hours; tumbling 1h0m0s, grace 10s, emits on close
	// days; days in UTC, grace 1h0m0s, emits on close
}

// This topology finds each minute's two most viewed pages, and also counts each page's hourly views. Only the ranking
// needs a repartition.
func ExampleWindowedTable_Top() {
	views := topology.NewTopic("views", serde.String, serde.String) // by page
	popular := topology.NewTopic("popular", serde.JSON[topology.Window](), serde.JSON[[]topology.KeyValue[string, int64]]())
	hourly := topology.NewTopic("hourly", serde.Windowed(serde.String, time.Hour), serde.Int64)

	t := topology.New()
	minutes := t.From(views).GroupByKey().Window(topology.Tumbling(time.Minute)).Count("minutes", topology.OnWindowClose())
	minutes.Top("popular", 2, cmp.Compare).To(popular)
	minutes.RepeatIn("hours", topology.Tumbling(time.Hour)).To(hourly)

	p, err := t.Build()
	if err != nil {
		log.Fatal(err)
	}
	for line := range strings.Lines(p.Describe()) {
		if strings.HasPrefix(line, "sub-topology") {
			fmt.Print(line)
		}
	}
	// Output:
	// sub-topology 0: reads views; writes hourly, popular-candidates (repartition)
	// sub-topology 1: reads popular-candidates (repartition); writes popular
}

// Prices can be up to two seconds out of order. Each amount is still joined with the price that was valid at its
// timestamp.
func ExampleDisorder() {
	t := topology.New()
	prices := t.From(topology.NewTopic("prices", serde.String, serde.Int64), topology.Disorder(2*time.Second))
	amounts := t.From(topology.NewTopic("amounts", serde.String, serde.Int64))
	totals := amounts.JoinTable(prices.ToVersionedTable("price", time.Hour), func(amount, price int64) int64 { return amount * price })
	totals.To(topology.NewTopic("totals", serde.String, serde.Int64))
	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}

// Only a search engine reads this topic, so its records don't need the header that helps downstream Leat apps.
func ExampleWithoutTimeHeader() {
	t := topology.New()
	index := topology.NewTopic("index", serde.String, serde.String, topology.WithoutTimeHeader())
	t.From(topology.NewTopic("pages", serde.String, serde.String)).MapValues(strings.ToLower).To(index)
	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
