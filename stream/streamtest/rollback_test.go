package streamtest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestRollbackReadsOnlyTheRecordsSinceTheDeploy(t *testing.T) {
	const pages = 2500 // more than a task copies at once
	calls := 0
	first := countingPages(func(page string) string { calls++; return page }, topology.Version(1))
	d := streamtest.New(t, first, streamtest.ManualCommit())
	for page := range pages {
		d.Input(pageViews).Send("", fmt.Sprint(page), minute(1))
	}
	d.Commit()
	mustDeploy(t, d, countingPages(strings.Clone, topology.Version(2).FromNow()))
	d.Input(pageViews).Send("", "7", minute(2))
	d.Commit()
	out := d.Output(pageCounts)
	out.Read()

	calls = 0
	mustDeploy(t, d, first)
	d.Commit()
	expectNewCounts(t, out, append(slices.Repeat([]int64{1}, pages-1), 2)...)
	if calls != 1 {
		t.Errorf("the rollback has read %d records, want 1", calls)
	}
}

func TestFixedVersionIsRecomputedAfterItsRollback(t *testing.T) {
	d, _ := viewedPages(t)
	mustDeploy(t, d, countingPages(strings.ToUpper, topology.Version(2)))
	mustDeploy(t, d, countingPages(strings.Clone, topology.Version(1)))
	mustDeploy(t, d, countingPages(strings.ToLower, topology.Version(2)))
	if n, _ := d.Store("pages", serde.String, serde.Int64).Get("home"); n != 3 {
		t.Errorf("the count is %d, want 3", n)
	}
}

// At the deploy, "c" waits in the sorter, but the records at the later offsets of "a" and "b" have been processed.
func TestRollbackContinuesInASortedInput(t *testing.T) {
	for _, hasDistinct := range []bool{false, true} {
		program := func(version topology.VersionOption) *topology.Topology {
			top := topology.New()
			views := top.From(pageViews, topology.Disorder(5*time.Minute))
			if hasDistinct {
				views = views.Distinct("seen", time.Second)
			}
			views.GroupByKey().Reduce("all", func(all, next string) string { return all + next }, version)
			return top
		}
		d := streamtest.New(t, program(topology.Version(1)))
		send := func(page string, at int64) { d.Input(pageViews).Send("k", page, minute(at)) }
		send("c", 14)
		send("a", 10)
		send("b", 11)
		send("d", 17)
		mustDeploy(t, d, program(topology.Version(2).FromNow()))
		send("e", 21)
		mustDeploy(t, d, program(topology.Version(1)))
		send("f", 40)
		if all, _ := d.Store("all", serde.String, serde.String).Get("k"); all != "abcde" {
			t.Errorf("with Distinct %v, the store has %q, want abcde", hasDistinct, all)
		}
	}
}

// The rate changes while the app doesn't read the rates.
func TestReturningTableIsBroughtUpToDate(t *testing.T) {
	plain := topology.NewTopic("rates", serde.String, serde.Int64)
	for name, c := range map[string]struct {
		rates                    topology.Topic[string, int64]
		isRedeploy, copiesStream bool
		want                     int64
	}{
		"rollback":              {rates: plain, want: 2 + 30},
		"rollback, compacted":   {rates: ratesTopic, want: 2 + 30},
		"redeploy":              {rates: plain, isRedeploy: true, want: 2 + 30},
		"redeploy, compacted":   {rates: ratesTopic, isRedeploy: true, want: 3 + 30},
		"also read as a stream": {rates: plain, copiesStream: true},
	} {
		t.Run(name, func(t *testing.T) {
			reads := 0
			program := func(version int, joins bool) *topology.Topology {
				top := topology.New()
				amounts := top.From(totalsTopic)
				if joins {
					rates := top.From(c.rates).Peek(func(int64) { reads++ })
					if c.copiesStream {
						rates.To(reportTopic)
					}
					amounts = amounts.JoinTable(rates.ToTable("rates"), func(n, rate int64) int64 { return n * rate })
				}
				amounts.GroupByKey().Reduce("sum", func(a, b int64) int64 { return a + b }, topology.Version(version))
				return top
			}
			joining := program(1, true)
			d := streamtest.New(t, joining)
			rates := d.Input(c.rates)
			rates.Send("k", 2, minute(1))
			d.Input(totalsTopic).Send("k", 1, minute(2))
			mustDeploy(t, d, program(2, false))
			if c.isRedeploy {
				joining = program(3, true)
				mustDeploy(t, d, joining)
				mustDeploy(t, d, program(2, false))
			}
			rates.Send("k", 3, minute(3))
			d.Input(totalsTopic).Send("k", 10, minute(4))
			if c.copiesStream {
				expectRefusal(t, d.Deploy(joining), "didn't read topic rates")
				return
			}

			reads = 0
			mustDeploy(t, d, joining)
			d.Commit()
			if sum, _ := d.Store("sum", serde.String, serde.Int64).Get("k"); sum != c.want {
				t.Errorf("the sum is %d, want %d", sum, c.want)
			}
			if reads > 0 {
				t.Errorf("the app has read %d rates again after the rebuild", reads)
			}
		})
	}
}
