package schedule_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
)

var partitionOfTea = client.PartitionOf([]byte("tea"), 2)

// servedFirstRead returns what a rebuild or a replay would use for the prices in the partition of tea.
func servedFirstRead(w *schedule.World) checkpoint.FirstRead {
	var commits []checkpoint.Commit
	for _, partitions := range w.Cluster().Offsets() {
		if int(partitionOfTea) < len(partitions) {
			commits = append(commits, partitions[partitionOfTea])
		}
	}
	return checkpoint.FirstReadIn(commits, "prices", "")
}

func deployJoin(t *testing.T, w *schedule.World, join func(*topology.Topology) *textStream) {
	t.Helper()
	w.Deploy(build(t, func(top *topology.Topology) { join(top).To(topic("out")) }))
	w.Settle(0)
}

func TestJoinThatADeployAddsToATableHasItsHistory(t *testing.T) {
	now := int64(firstDay)
	w := startEmpty(t, func(top *topology.Topology) *textStream {
		pricesIn(top)
		return salesIn(top)
	}, 0, &now)
	writeByKey(w, "prices", importedPrices...)
	w.Settle(time.Minute)
	now += day
	deployJoin(t, w, lookupShapes["plain"])
	writeByKey(w, "sales", oldSales...)
	checkResults(t, w, pricedSales)
}

// The time 0 stands for an app from Leat 0.3.
func TestSecondLookupLeavesThePastOfTheFirstAlone(t *testing.T) {
	for _, start := range []int64{0, firstDay} {
		now := start
		w := startEmpty(t, lookupShapes["plain"], 0, &now)
		writeByKey(w, "prices", importedPrices...)
		w.Settle(time.Minute)
		now += day
		deployJoin(t, w, lookupShapes["copied table"])
		writeByKey(w, "sales", at(990, "tea", "tea a"))
		checkResults(t, w, []string{"tea a=4"})
		if f := servedFirstRead(w); f.Since != start || len(f.Misses) > 0 {
			t.Errorf("the app began at %d, but a replay would use %+v", start, f)
		}
	}
}

func TestMissHidesNoRowThatWasLoadedFirst(t *testing.T) {
	p := build(t, func(top *topology.Topology) {
		salesIn(top).JoinTable(pricesIn(top, topology.LoadFirst()), withPrice).To(topic("out"))
	})
	options := schedule.Options{FirstRead: func() int64 { return firstDay }, Calm: true}
	w, err := schedule.NewWorld(p, map[string]int32{"sales": 2, "prices": 2}, 0, options)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	writeByKey(w, "prices", at(900, "tea", "1"))
	writeByKey(w, "sales", at(10, "tea", "a"))
	w.Start()
	checkResults(t, w, []string{"a=1"})
	if f := servedFirstRead(w); len(f.Misses) > 0 {
		t.Errorf("a hit has left %+v", f)
	}

	w.Write("sales", partitionOfTea, at(20, "rum", "b"))
	checkResults(t, w, []string{"a=1"})
	f := servedFirstRead(w)
	if len(f.Misses) == 0 || !f.Misses[0].Horizon.Includes(0, checkpoint.UnknownEnd) {
		t.Errorf("after a rescale, %+v would hide the loaded rows", f)
	}
}

// On a backlog, February's price is still waiting behind May's rows when the sale from March has its turn.
func TestOldRecordFindsABackdatedRow(t *testing.T) {
	month := func(n int64) int64 { return today - (12-n)*30*day }
	prices := []plan.Record{
		at(month(1), "tea", "January"), at(month(1), "oil", "January"), at(month(5), "coffee", "May"), at(month(5), "oil", "May"),
		at(month(2), "tea", "February"),
	}
	for _, isBacklog := range []bool{false, true} {
		w := startEmpty(t, lookupShapes["plain"], 0, new(today))
		for _, price := range prices {
			w.Write("prices", partitionOfTea, price)
		}
		if !isBacklog {
			w.Settle(time.Minute)
		}
		writeByKey(w, "sales", at(month(2)-1, "tea", "a"), at(month(3), "tea", "b"), at(month(3), "tea", "c"))
		checkResults(t, w, []string{"a=January", "b=February", "c=February"})
	}
}

func TestImportMayArriveWhileTheAppIsDown(t *testing.T) {
	now := today
	w := startEmpty(t, lookupShapes["plain"], 0, &now)
	w.Stop(0)
	writeByKey(w, "prices", at(today+2*day, "tea", "1"), at(today+4*day-1, "oil", "2"))
	writeByKey(w, "sales", at(today+day, "tea", "Tuesday"))
	w.Suspend(96 * time.Hour)
	now += 4 * day
	w.Resume(0)
	checkResults(t, w, []string{"Tuesday=1"})
}

func TestBacklogDoesNotPauseForEachChunk(t *testing.T) {
	w := firstDayWorld(t, lookupShapes["plain"], 0)
	w.LimitChunks(2)
	var want []string
	for n := range int64(200) {
		writeByKey(w, "prices", at(2*n, "tea", fmt.Sprint(n)))
		writeByKey(w, "sales", at(2*n+1, "tea", fmt.Sprint(n)))
		want = append(want, fmt.Sprint(n, "=", n))
	}
	slices.Sort(want)
	checkResults(t, w, want)
	if n := w.OffsetLookups(); n == 0 || n > 5 {
		t.Errorf("the app has looked up offsets %d times, want 1 to 5", n)
	}
}

// The table's first row is waiting for its turn, so the task doesn't fetch the second one. Only a further pause can find that row.
func TestBacklogFindsARowThatWasImportedASecondAgo(t *testing.T) {
	const sales, importedAt = 3000, 100
	var w *schedule.World
	w = startEmpty(t, func(top *topology.Topology) *textStream {
		imports := func(sale string) string {
			if sale == fmt.Sprint(importedAt) {
				w.Write("prices", partitionOfTea, at(today, "tea", "2"))
				w.Suspend(time.Second)
			}
			return sale
		}
		return salesIn(top).MapValues(imports).JoinTable(pricesIn(top), withPrice)
	}, 0, new(today))
	w.LimitChunks(2)
	w.Write("prices", partitionOfTea, at(today, "oil", "1"))
	for n := range int64(sales) {
		writeByKey(w, "sales", at(lastYear+n, "tea", fmt.Sprint(n)))
	}
	w.Finish()
	if got := values(&w.Outcome); w.Err() != nil || !slices.Contains(got, fmt.Sprint(sales-1, "=2")) {
		t.Errorf("%d sales have found their row, but not the last one; %v", len(got), w.Err())
	}
	if !warns(&w.Outcome, plan.ErrMissedRow.Error()) {
		t.Errorf("the earlier sales have missed the row, but the warnings are %q", w.Warnings)
	}
}

// Until the restart, the task may answer from the table. Afterwards, it needs the history.
func TestRowsThatWereLoadedFirstKeepTheirOwnTimes(t *testing.T) {
	for want, table := range map[string]func(*textStream) *textTable{
		"March": func(prices *textStream) *textTable { return prices.ToVersionedTable("price", 1000*24*time.Hour) },
		"May":   func(prices *textStream) *textTable { return prices.ToTable("price", topology.TTL(time.Hour)) },
	} {
		p := build(t, func(top *topology.Topology) {
			salesIn(top).JoinTable(table(top.From(topic("prices"), topology.LoadFirst())), withPrice).To(topic("out"))
		})
		options := schedule.Options{FirstRead: func() int64 { return today }, Calm: true, Start: time.UnixMilli(today)}
		w, err := schedule.NewWorld(p, map[string]int32{"sales": 2, "prices": 2}, 0, options)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(w.Close)
		writeByKey(w, "prices", at(lastYear+60*day, "tea", "March"), at(lastYear+120*day, "tea", "May"))
		writeByKey(w, "sales", at(lastYear, "tea", "January"), at(lastYear+90*day, "tea", "April"))
		w.Start()
		w.Settle(0)
		w.Restart()
		writeByKey(w, "sales", at(lastYear+91*day, "tea", "Easter"))
		checkResults(t, w, []string{"April=" + want, "Easter=" + want, "January=" + want})
	}
}

func TestDelayedRecordKeepsItsHistoryAfterAnImportIntoARunningApp(t *testing.T) {
	w := startEmpty(t, func(top *topology.Topology) *textStream {
		until := func(r *topology.Record[string, string]) time.Time { return r.Time.Add(time.Minute) }
		return salesIn(top).Delay("later", until).JoinTable(pricesIn(top), withPrice)
	}, 0, new(today))
	writeByKey(w, "prices", at(today+1000, "tea", "first"), at(today+2000, "tea", "second"))
	w.Settle(time.Second)
	writeByKey(w, "sales", at(lastYear, "tea", "a"))
	w.Settle(0)
	w.Restart()
	checkResults(t, w, []string{"a=first"})
}

func TestMissInAnotherTableOfTheTopicIsNotReported(t *testing.T) {
	w := startEmpty(t, func(top *topology.Topology) *textStream {
		prices := top.From(topic("prices"))
		offers := prices.Filter(func(price string) bool { return price == "free" }).ToTable("offer")
		return salesIn(top).JoinTable(prices.ToTable("price"), withPrice).LeftJoinTable(offers, func(sale, _ string, _ bool) string { return sale })
	}, 0, new(today))
	writeByKey(w, "prices", at(today, "tea", "1"))
	writeByKey(w, "sales", at(lastYear, "tea", "a"))
	w.Settle(time.Minute)
	w.Restart()
	writeByKey(w, "prices", at(today+1, "tea", "2"))
	checkResults(t, w, []string{"a=1"})
	if len(w.Warnings) > 0 {
		t.Errorf("the warnings are %q", w.Warnings)
	}
}

// Each pause takes several seconds and time slices, during which the table gets as many rows as the pause reads.
func TestSlowPauseCoversMoreThanOneChunk(t *testing.T) {
	const sales, rowsPerPause = 40, 10
	var w *schedule.World
	rows := 0
	w = startEmpty(t, func(top *topology.Topology) *textStream {
		slowly := func(price string) string {
			if rows < sales*rowsPerPause {
				rows++
				w.Write("prices", partitionOfTea, at(today, "tea", price))
				w.Suspend(time.Second)
			}
			return price
		}
		return salesIn(top).JoinTable(top.From(topic("prices")).MapValues(slowly).ToTable("price"), withPrice)
	}, 0, new(today))
	w.LimitChunks(2)
	for range rowsPerPause {
		w.Write("prices", partitionOfTea, at(today, "tea", "1"))
	}
	for n := range int64(sales) {
		writeByKey(w, "sales", at(lastYear+n, "tea", "a"))
	}
	checkResults(t, w, slices.Repeat([]string{"a=1"}, sales))
	if n := w.OffsetLookups(); n > 5 {
		t.Errorf("the app has looked up offsets %d times, want at most 5", n)
	}
}
