package nexmark

import (
	"slices"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Query is a query of the benchmark.
type Query struct {
	// Topics are the input topics. Event time comes from the records' timestamps.
	Topics []string
	// AddTo adds the query to a topology. The query writes each [Result] once, to the topic "out".
	AddTo func(*topology.Topology)
	// Expected computes the results without Leat, from events in time order.
	Expected func([]Event) []Result
}

// Queries contains the implemented queries by name.
var Queries = map[string]Query{
	"q3":  {[]string{persons.Name, auctions.Name}, localSellers, expectLocalSellers},
	"q5":  {[]string{bids.Name}, hotAuctions, expectHotAuctions},
	"q7":  {[]string{bids.Name}, highestBids, expectHighestBids},
	"q8":  {[]string{persons.Name, auctions.Name}, newSellers, expectNewSellers},
	"q11": {[]string{bids.Name}, bidderSessions, expectBidderSessions},
}

const windowSize, windowAdvance = 10 * time.Second, 2 * time.Second

type window = topology.WindowedKey[int64]

func bySeller(_ int64, a Auction) (seller, auction int64) { return a.Seller, a.ID }

// localSellers joins the auctions in one category with their sellers in three states. The original join keeps its input forever.
// A seller is always one of the 1,000 newest people, who arrive within five seconds, so a windowed join finds the same pairs.
func localSellers(t *topology.Topology) {
	locals := t.From(persons).Filter(func(p Person) bool { return p.State == "OR" || p.State == "ID" || p.State == "CA" }).
		MapValues(func(p Person) Result { return Result{Person: p.ID, Name: p.Name, City: p.City, State: p.State} })
	t.From(auctions).Filter(func(a Auction) bool { return a.Category == firstCategory }).Map(bySeller).Repartition("by-seller").
		Join("sales", locals, topology.Within(windowSize).Grace(0), func(auction int64, seller Result) Result {
			seller.Auction = auction
			return seller
		}).To(results)
}

// hotAuctions finds the auctions with the most bids in each hopping window.
func hotAuctions(t *topology.Topology) {
	// Count alone would skip decoding the bids, which would be unfair to Flink.
	counts := t.From(bids).MapValues(func(b Bid) int64 { return b.Auction }).GroupByKey().
		Window(topology.Hopping(windowSize, windowAdvance).Grace(0)).Count("counts", topology.OnWindowClose())
	// To find each window's maximum, its counts must land in the same tumbling window. Each count is timestamped with its
	// last bid, so change that to the window's end.
	atEnd := topology.NewOutput("at-end", serde.Int64, serde.JSON[Result]())
	moved := counts.Stream().Process(topology.Processor[window, int64]{
		Process: func(c *topology.ProcessorContext, r *topology.Record[window, int64]) error {
			count := Result{Start: r.Key.Start, Auction: r.Key.Key, Amount: r.Value}
			return atEnd.ForwardRecord(c, &topology.Record[int64, Result]{Value: count, Time: time.UnixMilli(r.Key.End - 1)})
		},
		Outputs: []topology.ProcessorOutput{atEnd},
	})
	leadersOf(moved.Output(atEnd), windowAdvance).Map(func(_ window, r Result) (int64, Result) { return r.Auction, r }).To(results)
}

// highestBids finds the bids with the highest price in each tumbling window.
func highestBids(t *topology.Topology) {
	prices := t.From(bids).MapValues(func(b Bid) Result { return Result{Auction: b.Auction, Person: b.Bidder, Amount: b.Price} })
	leadersOf(prices, windowSize).Map(func(w window, r Result) (int64, Result) {
		r.Start = w.Start
		return r.Auction, r
	}).To(results)
}

// leaders are the results that share the highest amount so far.
type leaders []Result

func (l leaders) add(r Result) leaders {
	switch {
	case len(l) == 0 || r.Amount > l[0].Amount:
		return leaders{r}
	case r.Amount == l[0].Amount:
		return append(slices.Clip(l), r) // merge must not change its arguments
	}
	return l
}

func (l leaders) merge(other leaders) leaders {
	for _, r := range other {
		l = l.add(r)
	}
	return l
}

// leadersOf emits the leaders among all keys when a tumbling window closes.
func leadersOf(candidates *topology.Stream[int64, Result], size time.Duration) *topology.Stream[window, Result] {
	return candidates.GroupBy("all", func(Result) int64 { return 0 }).Window(topology.Tumbling(size)).
		Aggregate("leaders", leaders.add, topology.Merger(leaders.merge), topology.OnWindowClose()).
		Stream().FlatMapValues(func(l leaders) []Result { return l })
}

// newSellers finds the people who register and open an auction within the same tumbling window.
func newSellers(t *topology.Topology) {
	register := func(r Result, p Person) Result { return Result{Name: p.Name, Amount: r.Amount} }
	sell := func(r Result, _ int64) Result { return Result{Name: r.Name, Amount: r.Amount + 1} }
	sales := t.From(auctions).Map(bySeller).Repartition("by-seller").GroupByKey()
	t.From(persons).GroupByKey().Cogroup(register).Cogroup(sales, sell).
		AggregateIn("sellers", topology.Tumbling(windowSize).Grace(0), topology.OnWindowClose()).
		Stream().Filter(func(r Result) bool { return r.Name != "" && r.Amount > 0 }).
		Map(func(w window, r Result) (int64, Result) {
			return w.Key, Result{Start: w.Start, Person: w.Key, Name: r.Name, Amount: r.Amount}
		}).To(results)
}

// bidderSessions counts the bids in each bidder's sessions.
func bidderSessions(t *topology.Topology) {
	t.From(bids).MapValues(func(b Bid) int64 { return b.Bidder }).GroupBy("by-bidder", func(bidder int64) int64 { return bidder }).
		Window(topology.Session(windowSize).Grace(0)).Count("sessions", topology.OnWindowClose()).
		Stream().Map(func(w window, count int64) (int64, Result) {
		return w.Key, Result{Start: w.Start, End: w.End, Person: w.Key, Amount: count}
	}).To(results)
}
