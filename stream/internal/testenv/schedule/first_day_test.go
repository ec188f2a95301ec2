package schedule_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
)

const (
	lastYear = today - 365*day
	// soldDays is the number of days whose results count. One more day of sales closes them.
	soldDays = 3
)

var products = []string{"tea", "oil", "jam", "rum"}

func sameSale(sale, _ string) string { return sale }

// perDay emits the number of sales for each product and day, in a value that begins with the product.
func perDay(sales *textStream) *textStream {
	return sales.GroupByKey().Window(topology.Tumbling(24*time.Hour)).Count("days", topology.OnWindowClose()).Stream().
		Map(func(k topology.WindowedKey[string], n int64) (string, string) {
			return k.Key, fmt.Sprint(k.Key, " ", (k.Start-lastYear)/day, " ", n)
		}).
		Filter(func(result string) bool { return strings.Fields(result)[1] != fmt.Sprint(soldDays) })
}

// dailyShapes has ways to count the sales that have a price.
var dailyShapes = map[string]func(top *topology.Topology) *textStream{
	"window after the join": func(top *topology.Topology) *textStream { return perDay(lookupShapes["plain"](top)) },
	"copied table":          func(top *topology.Topology) *textStream { return perDay(lookupShapes["copied table"](top)) },
	"versioned":             func(top *topology.Topology) *textStream { return perDay(lookupShapes["versioned"](top)) },
	"table with a TTL": func(top *topology.Topology) *textStream {
		return perDay(salesIn(top).JoinTable(top.From(topic("prices")).ToTable("price", topology.TTL(time.Hour)), sameSale))
	},
	"window before the join": func(top *topology.Topology) *textStream {
		return perDay(salesIn(top)).Repartition("daily").JoinTable(pricesIn(top), sameSale)
	},
	"window before a repartitioned table": func(top *topology.Topology) *textStream {
		return perDay(salesIn(top)).Repartition("daily").JoinTable(pricesIn(top, topology.PartitionedBy(topology.OtherHash)), sameSale)
	},
	"waiting join": func(top *topology.Topology) *textStream {
		joined, _ := salesIn(top).JoinTableWithin("waiting", pricesIn(top), time.Minute, sameSale)
		return perDay(joined.SelectKey(productOf).Repartition("again"))
	},
	"delay": func(top *topology.Topology) *textStream {
		until := func(r *topology.Record[string, string]) time.Time { return r.Time.Add(time.Minute) }
		return perDay(lookupShapes["plain"](top).Delay("later", until))
	},
	"state before a second lookup": func(top *topology.Topology) *textStream {
		prices := pricesIn(top)
		latest := salesIn(top).JoinTable(prices, sameSale).GroupByKey().Reduce("latest", func(_, sale string) string { return sale })
		return perDay(latest.Stream().SelectKey(productOf).Repartition("again").JoinTable(prices, sameSale))
	},
}

func importPrices(w *schedule.World, time int64) {
	for _, product := range products {
		writeByKey(w, "prices", at(time, product, "1"))
	}
}

func TestSortedHistoryMayFollowTheImportIntoARunningApp(t *testing.T) {
	var want []string
	for _, product := range products {
		for n := range soldDays {
			want = append(want, fmt.Sprint(product, " ", n, " 2"))
		}
	}
	slices.Sort(want)
	for name, join := range dailyShapes {
		for _, pause := range []time.Duration{time.Second, time.Minute} {
			for _, restarts := range []bool{false, true} {
				t.Run(fmt.Sprint(name, " ", pause, " ", restarts), func(t *testing.T) {
					w := startEmpty(t, join, 0, new(today))
					importPrices(w, today+1000)
					w.Settle(pause)
					for halfDay := range int64(2*soldDays + 2) {
						if restarts && halfDay%3 == 0 {
							w.Restart()
						}
						for _, product := range products {
							writeByKey(w, "sales", at(lastYear+halfDay*day/2, product, fmt.Sprint(product, " ", halfDay)))
						}
						w.Settle(0)
					}
					checkResults(t, w, want)
					if w.OutOfOrder+w.Closed+len(w.Warnings) > 0 {
						t.Errorf("%d records are out of order, and %d behind a closed window: %q", w.OutOfOrder, w.Closed, w.Warnings)
					}
				})
			}
		}
	}
}

func TestOldRecordIsOutOfOrderWhereTheOrderMatters(t *testing.T) {
	type write struct {
		topic string
		time  int64
	}
	for name, c := range map[string]struct {
		join func(top *topology.Topology) *textStream
		// writes follow the import. Only the last one is out of order.
		writes []write
	}{
		"live record": {lookupShapes["plain"], []write{{"sales", firstDay + 10}}},
		"table without a history": {func(top *topology.Topology) *textStream {
			return salesIn(top).JoinTable(top.From(topic("prices")).GroupByKey().Reduce("price", withPrice), withPrice)
		}, []write{{"sales", 10}}},
		"rows merged with the results": {func(top *topology.Topology) *textStream {
			prices := pricesIn(top)
			return salesIn(top).JoinTable(prices, withPrice).Merge(prices.Stream()).GroupByKey().Reduce("all", withPrice).Stream()
		}, []write{{"sales", 10}}},
		"second stream": {func(top *topology.Topology) *textStream {
			return salesIn(top).Merge(top.From(topic("more"))).JoinTable(pricesIn(top), withPrice).GroupByKey().Reduce("all", withPrice).Stream()
		}, []write{{"more", 20}, {"sales", 10}}},
		"timer that a row has fired": {dailyShapes["delay"], []write{{"sales", 10}, {"prices", firstDay + 70_000}, {"sales", 20}}},
	} {
		for _, restarts := range []bool{false, true} {
			w := firstDayWorld(t, c.join, 0)
			writeByKey(w, "prices", at(firstDay+50_000, "tea", "1"))
			for _, next := range c.writes {
				w.Settle(0)
				if restarts {
					w.Restart()
				}
				writeByKey(w, next.topic, at(next.time, "tea", "tea"))
			}
			w.Finish()
			if w.OutOfOrder != 1 || w.Err() != nil {
				t.Errorf("%s, with restarts %v: %d records are out of order, want 1; %v", name, restarts, w.OutOfOrder, w.Err())
			}
		}
	}
}

func TestRowThatOldRecordsHaveMissedIsReported(t *testing.T) {
	waiting := func(top *topology.Topology) *textStream {
		joined, _ := salesIn(top).JoinTableWithin("waiting", pricesIn(top), time.Hour, withPrice)
		return joined
	}
	otherRow := []plan.Record{at(today, "oil", "1")}
	for name, c := range map[string]struct {
		join func(top *topology.Topology) *textStream
		// The table has the rows before when a sale of tea is read. The row after follows, at its own time or at once.
		before     []plan.Record
		after      plan.Record
		isReported bool
	}{
		"import after the load":      {lookupShapes["plain"], nil, at(today+1, "tea", "1"), true},
		"import next week":           {lookupShapes["plain"], nil, at(today+7*day, "tea", "1"), true},
		"rest of the import":         {lookupShapes["plain"], otherRow, at(today+day/2, "tea", "1"), true},
		"repartitioned table":        {lookupShapes["repartitioned table"], nil, at(today+1, "tea", "1"), true},
		"versioned table":            {lookupShapes["versioned"], nil, at(today+1, "tea", "1"), true},
		"row after the wait":         {waiting, nil, at(today+1, "tea", "1"), true},
		"row within the wait":        {waiting, nil, at(lastYear+1000, "tea", "1"), false},
		"row for another key":        {lookupShapes["plain"], nil, at(today+1, "oil", "1"), false},
		"tombstone":                  {lookupShapes["plain"], otherRow, plan.Record{Key: []byte("tea"), Timestamp: today + 1}, false},
		"new row next month":         {lookupShapes["plain"], otherRow, at(today+30*day, "tea", "1"), false},
		"row that had been deleted":  {lookupShapes["plain"], []plan.Record{at(1, "tea", "1"), {Key: []byte("tea"), Timestamp: 2}}, at(today+1, "tea", "2"), false},
		"row that was there in time": {lookupShapes["plain"], []plan.Record{at(today, "tea", "1")}, at(today+1, "tea", "2"), false},
	} {
		for _, restarts := range []bool{false, true} {
			now := today
			w := startEmpty(t, c.join, 0, &now)
			for _, row := range c.before {
				w.Write("prices", partitionOfTea, row)
			}
			writeByKey(w, "sales", at(lastYear, "tea", "tea a"))
			w.Settle(time.Minute)
			if restarts {
				w.Restart()
			}
			now = max(now, c.after.Timestamp)
			w.Write("prices", partitionOfTea, c.after)
			w.Finish()
			if warns(&w.Outcome, plan.ErrMissedRow.Error()) != c.isReported || w.Err() != nil {
				t.Errorf("%s, with restarts %v: the warnings are %q; %v", name, restarts, w.Warnings, w.Err())
			}
		}
	}
}
