package schedule_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
)

// firstDay is the event time at which the apps in this file are started.
const firstDay = 1000

type (
	textStream = topology.Stream[string, string]
	textTable  = topology.Table[string, string]
)

// importedPrices has a history for tea, a deleted row for jam, and a row for milk that follows a tombstone.
var importedPrices = []plan.Record{
	at(100, "tea", "1"), {Key: []byte("milk"), Timestamp: 150}, at(200, "jam", "2"), {Key: []byte("jam"), Timestamp: 400},
	at(500, "tea", "3"), at(900, "tea", "4"), at(900, "milk", "5"), at(900, "oil", "6"), at(950, "oil", "7"),
}

// oldSales aren't sorted by time. Each value begins with the key.
var oldSales = []plan.Record{
	at(10, "tea", "tea a"), at(20, "oil", "oil b"), at(30, "milk", "milk c"), at(40, "rum", "rum d"), at(600, "tea", "tea e"),
	at(300, "tea", "tea f"), at(300, "jam", "jam g"), at(610, "jam", "jam h"), at(620, "milk", "milk i"), at(960, "oil", "oil j"),
}

var pricedSales = []string{"jam g=2", "milk c=5", "oil b=6", "oil j=7", "tea a=1", "tea e=3", "tea f=1"}

func withPrice(sale, price string) string { return sale + "=" + price }
func productOf(sale string) string        { return strings.Fields(sale)[0] }

// lookupShapes has ways to join the sales with the prices that must all give the same results.
var lookupShapes = map[string]func(top *topology.Topology) *textStream{
	"plain": func(top *topology.Topology) *textStream { return salesIn(top).JoinTable(pricesIn(top), withPrice) },
	"left": func(top *topology.Topology) *textStream {
		return salesIn(top).LeftJoinTable(pricesIn(top), func(sale, price string, _ bool) string { return withPrice(sale, price) }).
			Filter(func(sale string) bool { return !strings.HasSuffix(sale, "=") })
	},
	"LoadFirst on an empty topic": func(top *topology.Topology) *textStream {
		return salesIn(top).JoinTable(pricesIn(top, topology.LoadFirst()), withPrice)
	},
	"joined tables": func(top *topology.Topology) *textStream {
		prices := pricesIn(top)
		return salesIn(top).JoinTable(prices.Join(prices.MapValues(strings.ToUpper), func(price, _ string) string { return price }), withPrice)
	},
	"repartitioned stream": func(top *topology.Topology) *textStream {
		return salesIn(top).SelectKey(productOf).Repartition("by-product").JoinTable(pricesIn(top), withPrice)
	},
	"repartitioned table": func(top *topology.Topology) *textStream {
		return salesIn(top).JoinTable(pricesIn(top, topology.PartitionedBy(topology.OtherHash)), withPrice)
	},
	"copied table": func(top *topology.Topology) *textStream {
		prices := pricesIn(top)
		return salesIn(top).JoinTable(prices, func(sale, _ string) string { return sale }).
			SelectKey(productOf).Repartition("again").JoinTable(prices, withPrice)
	},
	"versioned": func(top *topology.Topology) *textStream {
		return salesIn(top).JoinTable(top.From(topic("prices")).ToVersionedTable("price", time.Hour), withPrice)
	},
	"merged with itself": func(top *topology.Topology) *textStream {
		prices := top.From(topic("prices"))
		return salesIn(top).JoinTable(prices.Merge(prices.Repartition("again")).ToTable("price"), withPrice)
	},
	"mapped and filtered": func(top *topology.Topology) *textStream {
		marked := top.From(topic("prices")).MapValues(func(price string) string { return "$" + price }).ToTable("price")
		prices := marked.Filter(func(price string) bool { return price != "$4" }).MapValues(func(price string) string { return price[1:] })
		return salesIn(top).JoinTable(prices, withPrice)
	},
}

func salesIn(top *topology.Topology) *textStream { return top.From(topic("sales")) }

func pricesIn(top *topology.Topology, options ...topology.SourceOption) *textTable {
	return top.From(topic("prices"), options...).ToTable("price")
}

// firstDayWorld starts an app on empty topics.
func firstDayWorld(t *testing.T, join func(*topology.Topology) *textStream, seed uint64) *schedule.World {
	t.Helper()
	return startEmpty(t, join, seed, new(int64(firstDay)))
}

// startEmpty is like firstDayWorld, but takes the current event time from now.
func startEmpty(t *testing.T, join func(*topology.Topology) *textStream, seed uint64, now *int64) *schedule.World {
	t.Helper()
	options := schedule.Options{FirstRead: func() int64 { return *now }, Calm: seed == 0, Start: time.UnixMilli(today)}
	p := build(t, func(top *topology.Topology) { join(top).To(topic("out")) })
	w, err := schedule.NewWorld(p, map[string]int32{"sales": 2, "prices": 2, "more": 2}, seed, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Close)
	w.Start()
	w.Settle(0)
	return w
}

func writeByKey(w *schedule.World, topic string, records ...plan.Record) {
	for _, r := range records {
		w.Write(topic, client.PartitionOf(r.Key, 2), r)
	}
}

func checkResults(t *testing.T, w *schedule.World, want []string) {
	t.Helper()
	w.Finish()
	if got := values(&w.Outcome); w.Err() != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, w.Err(), want)
	}
}

// The sales arrive while the prices are waiting for their turn, while they are being processed, or afterwards.
func TestOldRecordsFindTheRowOfTheirTimeOrElseTheFirst(t *testing.T) {
	for name, join := range lookupShapes {
		for seed := range slow.Rounds[uint64](3, 12) {
			t.Run(fmt.Sprint(name, " ", seed), func(t *testing.T) {
				w := firstDayWorld(t, join, seed)
				writeByKey(w, "prices", importedPrices...)
				for range 10 * (seed % 3) {
					w.Round()
				}
				if seed%3 == 2 {
					w.Settle(0)
				}
				for i, sale := range oldSales {
					writeByKey(w, "sales", sale)
					w.Round()
					if i == int(seed) {
						w.Restart()
					}
				}
				checkResults(t, w, pricedSales)
			})
		}
	}
}

func TestOldRecordsFindTheRowsOfMergedStreams(t *testing.T) {
	for name, merge := range map[string]func(prices, more *textStream) *textStream{
		"directly":      func(prices, more *textStream) *textStream { return prices.Merge(more) },
		"repartitioned": func(prices, more *textStream) *textStream { return prices.Merge(more).Repartition("all") },
	} {
		for seed := range uint64(4) {
			t.Run(fmt.Sprint(name, " ", seed), func(t *testing.T) {
				w := firstDayWorld(t, func(top *topology.Topology) *textStream {
					return salesIn(top).JoinTable(merge(top.From(topic("prices")), top.From(topic("more"))).ToTable("price"), withPrice)
				}, seed)
				for i, price := range importedPrices {
					writeByKey(w, []string{"prices", "more"}[(i+int(seed))%2], price)
				}
				if seed < 2 {
					w.Settle(0)
				}
				writeByKey(w, "sales", oldSales...)
				checkResults(t, w, pricedSales)
			})
		}
	}
}

func TestOldRecordsDoNotWaitForARowThatIsThere(t *testing.T) {
	w := firstDayWorld(t, func(top *topology.Topology) *textStream {
		joined, unmatched := salesIn(top).JoinTableWithin("waiting", pricesIn(top), 5*time.Millisecond, withPrice)
		return joined.Merge(unmatched)
	}, 0)
	writeByKey(w, "prices", importedPrices...)
	writeByKey(w, "sales", oldSales[:5]...)
	checkResults(t, w, []string{"milk c=5", "oil b=6", "rum d", "tea a=1", "tea e=3"})
}

func TestLiveRecordMissesALaterRow(t *testing.T) {
	w := firstDayWorld(t, lookupShapes["plain"], 0)
	writeByKey(w, "prices", at(firstDay+20, "tea", "1"))
	writeByKey(w, "sales", at(firstDay-1, "tea", "old"), at(firstDay+10, "tea", "early"), at(firstDay+30, "tea", "late"))
	checkResults(t, w, []string{"late=1", "old=1"})
}

func TestOldRecordFindsOnlyTheRowsThatAreThere(t *testing.T) {
	w := firstDayWorld(t, lookupShapes["plain"], 0)
	writeByKey(w, "prices", at(900, "tea", "1"))
	writeByKey(w, "sales", at(10, "tea", "a"), at(20, "oil", "b"))
	w.Settle(time.Minute)
	writeByKey(w, "prices", at(950, "oil", "2"))
	writeByKey(w, "sales", at(30, "oil", "c"))
	checkResults(t, w, []string{"a=1", "c=2"})
}

// An app without a FirstRead in its checkpoints, as after Leat 0.3, keeps joining in time order.
func TestRunningAppKeepsItsResults(t *testing.T) {
	var now int64
	w := startEmpty(t, lookupShapes["plain"], 0, &now)
	now = firstDay
	w.Restart()
	writeByKey(w, "prices", at(900, "tea", "1"))
	writeByKey(w, "sales", at(10, "tea", "a"), at(910, "tea", "b"))
	checkResults(t, w, []string{"b=1"})
}

func TestImportMayFollowDaysAfterTheStart(t *testing.T) {
	now := today
	w := startEmpty(t, lookupShapes["plain"], 0, &now)
	w.Settle(48 * time.Hour)
	now += 2 * day
	writeByKey(w, "prices", at(now, "tea", "1"))
	w.Step()
	writeByKey(w, "sales", at(today+day, "tea", "yesterday"))
	checkResults(t, w, []string{"yesterday=1"})
}

func TestDelayedRecordFindsItsRowAfterARestart(t *testing.T) {
	w := firstDayWorld(t, func(top *topology.Topology) *textStream {
		until := func(r *topology.Record[string, string]) time.Time { return r.Time.Add(50 * time.Millisecond) }
		return salesIn(top).Delay("later", until).JoinTable(pricesIn(top), withPrice)
	}, 0)
	writeByKey(w, "sales", at(10, "tea", "a"))
	w.Settle(0)
	w.Restart()
	writeByKey(w, "prices", at(900, "tea", "1"))
	w.Restart()
	checkResults(t, w, []string{"a=1"})
}

func TestHistoryIsReadAgainAfterItWasDeleted(t *testing.T) {
	w := firstDayWorld(t, lookupShapes["plain"], 0)
	writeByKey(w, "prices", importedPrices...)
	writeByKey(w, "sales", oldSales[:5]...)
	w.Settle(2 * time.Hour)
	writeByKey(w, "sales", oldSales[5:]...)
	checkResults(t, w, pricedSales)
}

// The export is sorted by product, so its last row takes the partition's time back from today's price.
func TestOldRecordFindsItsRowInAnUnsortedTable(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		w := startEmpty(t, lookupShapes["plain"], 0, new(today))
		for _, price := range []plan.Record{at(today-300*day, "tea", "1"), at(today-1, "tea", "2"), at(today-300*day, "oil", "3")} {
			w.Write("prices", client.PartitionOf([]byte("tea"), 2), price)
		}
		w.Settle(0)
		if restarts {
			w.Restart()
		}
		writeByKey(w, "sales", at(today-200*day, "tea", "a"))
		checkResults(t, w, []string{"a=1"})
	}
}
