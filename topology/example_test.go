package topology_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type HTTPRequest struct {
	Received time.Time
	Route    string
	Bytes    int64
}

func (r HTTPRequest) Time() time.Time   { return r.Received }
func (r HTTPRequest) RouteName() string { return r.Route }

type RouteStats struct{ Requests, Bytes int64 }

// Add returns the statistics with one more request. The method expression RouteStats.Add can be passed to Aggregate.
func (s RouteStats) Add(r HTTPRequest) RouteStats {
	return RouteStats{s.Requests + 1, s.Bytes + r.Bytes}
}

// This topology counts requests per route and minute. It reports each minute once, after a ten-second grace period.
func Example() {
	httpRequests := topology.NewTopic("http-requests", serde.String, serde.JSON[HTTPRequest]())
	rollups := topology.NewTopic("rollups", serde.Windowed(serde.String, time.Minute), serde.JSON[RouteStats]())

	t := topology.New()
	requests := t.From(httpRequests, topology.EventTime(HTTPRequest.Time))
	byRoute := requests.GroupBy("by-route", HTTPRequest.RouteName)
	stats := byRoute.Window(topology.Tumbling(time.Minute).Grace(10*time.Second)).Aggregate("route-stats", RouteStats.Add, topology.OnWindowClose())
	stats.To(rollups)

	description, err := t.Describe()
	fmt.Println(description, err)
	// Output:
	// sub-topology 0: reads http-requests; writes by-route (repartition)
	//   from           http-requests         topic http-requests
	//     group-by     by-route              <- http-requests
	//     repartition  by-route.repartition  <- by-route; topic by-route; write
	//
	// sub-topology 1: reads by-route (repartition); writes rollups
	//   repartition  by-route.repartition           topic by-route; read
	//   aggregate    route-stats                    <- by-route.repartition; store route-stats; tumbling 1m0s, grace 10s, emits on close
	//     stream     route-stats.stream             <- route-stats
	//     to         route-stats.stream.to.rollups  <- route-stats.stream; topic rollups
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: http-requests
	//  <nil>
}

// This topology counts words. A repartition topic brings all occurrences of a word to the same task.
func ExampleGrouped_Count() {
	lines := topology.NewTopic("lines", serde.Bytes, serde.String)
	counts := topology.NewTopic("counts", serde.String, serde.Int64)

	t := topology.New()
	words := t.From(lines).FlatMapValues(strings.Fields)
	byWord := words.GroupBy("by-word", strings.ToLower)
	byWord.Count("word-counts").To(counts)

	plan, err := t.Build()
	if err != nil {
		panic(err)
	}
	fmt.Println(plan.Describe())
	// Output:
	// sub-topology 0: reads lines; writes by-word (repartition)
	//   from               lines                  topic lines
	//     flat-map-values  lines.flat-map-values  <- lines
	//     group-by         by-word                <- lines.flat-map-values
	//     repartition      by-word.repartition    <- by-word; topic by-word; write partial aggregates
	//
	// sub-topology 1: reads by-word (repartition); writes counts
	//   repartition  by-word.repartition           topic by-word; read
	//   count        word-counts                   <- by-word.repartition; store word-counts
	//     stream     word-counts.stream            <- word-counts
	//     to         word-counts.stream.to.counts  <- word-counts.stream; topic counts
	//
	// two runs over the same input can differ only by
	//   intermediate table updates in these topics: counts
}

// Readings that can't be parsed are written to a dead-letter topic.
func ExampleOnError() {
	readings := topology.NewTopic("readings", serde.String, serde.String)
	seconds := topology.NewTopic("seconds", serde.String, serde.Float64)

	t := topology.New()
	parsed := t.From(readings).MapValuesRecord(func(r *topology.Record[string, string]) (float64, error) {
		d, err := time.ParseDuration(r.Value)
		return d.Seconds(), err
	}, topology.Named("parse"), topology.OnError(topology.DeadLetter("bad-readings")))
	parsed.To(seconds)

	description, _ := t.Describe()
	fmt.Println(description)
	// Output:
	// sub-topology 0: reads readings; writes seconds, bad-readings
	//   from          readings          topic readings
	//     map-values  parse             <- readings; dead letters to bad-readings
	//     to          parse.to.seconds  <- parse; topic seconds
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: parse
}

// This topology adds the customer's name to each order. Both topics are keyed by customer ID.
func ExampleStream_JoinTable() {
	orders := topology.NewTopic("orders", serde.String, serde.String)
	customers := topology.NewTopic("customers", serde.String, serde.String)
	named := topology.NewTopic("named-orders", serde.String, serde.String)

	t := topology.New()
	names := t.From(customers).ToTable("customer-names")
	withName := t.From(orders).JoinTable(names, func(order, name string) string { return order + " for " + name })
	withName.To(named)

	description, err := t.Describe()
	if err != nil {
		panic(err)
	}
	fmt.Println(description)
	// Output:
	// sub-topology 0: reads customers, orders; writes named-orders; co-partitioned customers, orders
	//   from        customers                          topic customers
	//   to-table    customer-names                     <- customers; store customer-names
	//   from        orders                             topic orders
	//   join-table  orders.join-table                  <- orders, customer-names
	//     to        orders.join-table.to.named-orders  <- orders.join-table; topic named-orders
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: customers, orders
}

// Each order is joined with the price that was valid when it was placed, even if the price has changed since.
func ExampleStream_ToVersionedTable() {
	prices := topology.NewTopic("prices", serde.String, serde.Float64)
	orders := topology.NewTopic("orders", serde.String, serde.Float64)
	amounts := topology.NewTopic("amounts", serde.String, serde.Float64)

	t := topology.New()
	table := t.From(prices).ToVersionedTable("price-history", 24*time.Hour)
	priced := t.From(orders).JoinTable(table, func(pieces, price float64) float64 { return pieces * price })
	priced.To(amounts)

	description, err := t.Describe()
	if err != nil {
		panic(err)
	}
	fmt.Println(description)
	// Output:
	// sub-topology 0: reads prices, orders; writes amounts; co-partitioned prices, orders
	//   from                prices                        topic prices
	//   to-versioned-table  price-history                 <- prices; store price-history; history 24h0m0s
	//   from                orders                        topic orders
	//   join-table          orders.join-table             <- orders, price-history
	//     to                orders.join-table.to.amounts  <- orders.join-table; topic amounts
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: prices, orders
}

// This topology pairs each impression with the clicks that follow within a minute, and also reports impressions
// without a click.
func ExampleStream_LeftJoin() {
	shown := topology.NewTopic("impressions", serde.String, serde.String)
	clicked := topology.NewTopic("clicks", serde.String, serde.Int64)
	outcomes := topology.NewTopic("outcomes", serde.String, serde.String)

	t := topology.New()
	joined := t.From(shown).LeftJoin("shown-and-clicked", t.From(clicked),
		topology.Within(0).After(time.Minute).Grace(10*time.Second),
		func(page string, button int64, found bool) string { return fmt.Sprint(page, button, found) })
	joined.To(outcomes)

	description, err := t.Describe()
	if err != nil {
		panic(err)
	}
	fmt.Println(description)
	// Output:
	// sub-topology 0: reads impressions, clicks; writes outcomes; co-partitioned impressions, clicks
	//   from               impressions                    topic impressions
	//   from               clicks                         topic clicks
	//   left-join-streams  shown-and-clicked              <- impressions, clicks; store shown-and-clicked; from 0s before to 1m0s after, grace 10s
	//     to               shown-and-clicked.to.outcomes  <- shown-and-clicked; topic outcomes
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: impressions, clicks
}

// This topology counts the employees in each office. When someone moves, both offices' counts are updated.
func ExampleTable_GroupBy() {
	employees := topology.NewTopic("employees", serde.String, serde.String)
	headcounts := topology.NewTopic("headcounts", serde.String, serde.Int64)

	t := topology.New()
	offices := t.From(employees).ToTable("office-of")
	byOffice := offices.GroupBy("by-office", topology.Identity)
	byOffice.Count("headcount").To(headcounts)

	description, err := t.Describe()
	if err != nil {
		panic(err)
	}
	fmt.Println(description)
	// Output:
	// sub-topology 0: reads employees; writes by-office (repartition)
	//   from           employees              topic employees
	//   to-table       office-of              <- employees; store office-of
	//   group-table    by-office.rows         <- office-of; store by-office
	//     group-by     by-office              <- by-office.rows
	//     repartition  by-office.repartition  <- by-office; topic by-office; write
	//
	// sub-topology 1: reads by-office (repartition); writes headcounts
	//   repartition  by-office.repartition           topic by-office; read
	//   count-table  headcount                       <- by-office.repartition; store headcount
	//     stream     headcount.stream                <- headcount
	//     to         headcount.stream.to.headcounts  <- headcount.stream; topic headcounts
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: employees
	//   intermediate table updates in these topics: headcounts
}

// This topology looks up the customer's name for each order, and updates the result when the order or the customer
// changes.
func ExampleTable_JoinForeign() {
	orders := topology.NewTopic("orders", serde.String, serde.String) // order ID -> customer ID
	customers := topology.NewTopic("customers", serde.String, serde.String)
	named := topology.NewTopic("orders-of", serde.String, serde.String)

	t := topology.New()
	byID := t.From(orders).ToTable("orders-by-id")
	names := t.From(customers).ToTable("customer-names")
	withName := byID.JoinForeign("order-names", names, func(customer string) string { return customer },
		func(customer, name string) string { return name })
	withName.To(named)

	plan, err := t.Build()
	if err != nil {
		panic(err)
	}
	for line := range strings.Lines(plan.Describe()) {
		if strings.HasPrefix(line, "sub-topology") {
			fmt.Print(line)
		}
	}
	// Output:
	// sub-topology 0: reads orders; writes order-names-subscriptions (repartition)
	// sub-topology 1: reads customers, order-names-subscriptions (repartition); writes order-names-responses (repartition); co-partitioned customers, order-names-subscriptions
	// sub-topology 2: reads order-names-responses (repartition); writes orders-of
}

// This topology reports the number of pages in each visit, once the visitor has been inactive for half an hour.
func ExampleSession() {
	pages := topology.NewTopic("pages", serde.String, serde.String) // by visitor
	visits := topology.NewTopic("visits", serde.Session(serde.String), serde.Int64)

	t := topology.New()
	byVisitor := t.From(pages).GroupByKey().Window(topology.Session(30 * time.Minute).Grace(time.Minute))
	byVisitor.Count("visit-pages", topology.OnWindowClose()).To(visits)

	description, err := t.Describe()
	if err != nil {
		panic(err)
	}
	fmt.Println(description)
	// Output:
	// sub-topology 0: reads pages; writes visits
	//   from            pages                         topic pages
	//     group-by-key  pages.group-by-key            <- pages
	//   count           visit-pages                   <- pages.group-by-key; store visit-pages; session gap 30m0s, grace 1m0s, emits on close
	//     stream        visit-pages.stream            <- visit-pages
	//     to            visit-pages.stream.to.visits  <- visit-pages.stream; topic visits
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: pages
}

// This topology publishes each share's price at most once every ten seconds of event time.
func ExampleTable_Suppress() {
	prices := topology.NewTopic("prices", serde.String, serde.Float64)
	ticker := topology.NewTopic("ticker", serde.String, serde.Float64)

	t := topology.New()
	latest := t.From(prices).ToTable("latest")
	calm := latest.Suppress("calm", topology.UntilTimeLimit(10*time.Second).MaxRecords(10_000).EmitEarly())
	calm.To(ticker)

	description, err := t.Describe()
	if err != nil {
		panic(err)
	}
	fmt.Println(description)
	// Output:
	// sub-topology 0: reads prices; writes ticker
	//   from      prices                 topic prices
	//   to-table  latest                 <- prices; store latest
	//   suppress  calm                   <- latest; store calm; until time limit 10s, at most 10000 records, then early
	//     stream  calm.stream            <- calm
	//     to      calm.stream.to.ticker  <- calm.stream; topic ticker
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: prices
	//   nondeterministic features that the program uses: calm (EmitEarly)
}
