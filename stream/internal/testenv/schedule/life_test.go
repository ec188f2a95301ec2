package schedule_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
)

// These are the deploys that generated programs do not check.

// versions returns a program before and after a deploy.
func versions(t *testing.T, program func(top *topology.Topology, added bool)) (former, next *plan.Physical) {
	return build(t, func(top *topology.Topology) { program(top, false) }), build(t, func(top *topology.Topology) { program(top, true) })
}

// The order came before the join was added, so its payment must not count as one without an order.
func TestAddedOuterJoinInventsNoRecordsWithoutAPartner(t *testing.T) {
	former, next := versions(t, func(top *topology.Topology, added bool) {
		orders, payments := top.From(topic("orders")), top.From(topic("payments"))
		orders.Merge(payments).To(topic("all"))
		if added {
			payments.LeftJoin("paid", orders, topology.Within(10*time.Millisecond).Grace(0), func(payment, _ string, _ bool) string { return payment },
				topology.Version(1).FromNow()).To(topic("out"))
		}
	})
	w := start(t, map[string]int32{"out": 1}, former)
	w.Write("orders", 0, at(100, "a", "order"))
	w.Settle(0)
	w.Deploy(next)
	w.Write("payments", 0, at(105, "a", "has-an-order"))
	w.Write("payments", 0, at(120, "b", "has-none"))
	w.Write("orders", 0, at(200, "c", "order"))
	w.Finish()
	expect(t, w, "has-none")
	if n := w.Dropped[schedule.Drop{Operator: "paid", Reason: plan.DropPartial}]; n != 1 {
		t.Errorf("%d results count as left out", n)
	}
}

// The payment arrives after its turn, and still waits in the sorter at the cutover. The order belongs to the cut.
func TestRebuildPassesARecordThatWaitsBeyondTheCut(t *testing.T) {
	former, next := versions(t, func(top *topology.Topology, raised bool) {
		version := topology.Version(1)
		if raised {
			version = topology.Version(2)
		}
		payments := top.From(topic("payments"), topology.Disorder(10*time.Millisecond))
		payments.Join("paid", top.From(topic("orders")), topology.Within(time.Second).Grace(0), func(payment, _ string) string { return payment }, version).To(topic("out"))
	})
	w := start(t, map[string]int32{"out": 1}, former)
	w.Write("orders", 0, at(200, "a", "order"))
	w.Settle(idleTime)
	w.Write("payments", 0, at(100, "a", "payment"))
	w.Settle(0)
	expect(t, w, "")
	w.Deploy(next)
	w.Finish()
	expect(t, w, "payment")
}

func TestRowsPassASuppressWithoutEnteringIt(t *testing.T) {
	former, next := versions(t, func(top *topology.Topology, added bool) {
		calm := top.From(topic("in")).Filter(func(v string) bool { return v != "time" }).ToTable("rows").Suppress("calm", topology.UntilTimeLimit(10*time.Millisecond))
		calm.To(topic("earlier"))
		if added {
			calm.To(topic("out"))
		}
	})
	w := start(t, map[string]int32{"out": 1}, former)
	w.Write("in", 0, at(1, "a", "1"))
	w.Write("in", 0, at(50, "", "time"))
	w.Settle(0)
	w.Deploy(next)
	w.Write("in", 0, at(100, "", "time"))
	w.Finish()
	expect(t, w, "1")
	if len(w.Topics["earlier"][0]) != 1 {
		t.Errorf("the earlier output has %d records", len(w.Topics["earlier"][0]))
	}
}

// A commit has only the beginning of the key at which a backfill continues.
func TestEachRowPassesOnceDespiteCrashes(t *testing.T) {
	former, next := versions(t, func(top *topology.Topology, added bool) {
		rows := top.From(topic("in")).ToTable("rows")
		if added {
			rows.Stream().To(topic("out"))
		}
	})
	var records []plan.Record
	for n := range 60 {
		records = append(records, at(1, fmt.Sprint(n/5, strings.Repeat("x", n%3*300), n), fmt.Sprint(n)))
	}
	for seed := range uint64(30) {
		o, err := schedule.Run(next, schedule.Input{Records: map[string][][]plan.Record{"in": {records}}}, seed, schedule.Options{Former: former})
		if err != nil {
			t.Fatal(err)
		}
		got := slices.Sorted(strings.FieldsSeq(inOrder(o)))
		if len(got) != len(records) || len(slices.Compact(got)) != len(records) {
			t.Fatalf("%s: the output is %q", o.Schedule, got)
		}
	}
}

func TestOperatorThatCannotGetItsRowsIsRefused(t *testing.T) {
	first := func(a, _ string) string { return a }
	for want, program := range map[string]func(*topology.Topology, bool){
		"is read with StartLatest or MaxAhead": func(top *topology.Topology, added bool) {
			prices := top.From(topic("prices"), topology.MaxAhead(time.Hour, topology.Skip())).ToVersionedTable("prices", time.Hour)
			priced := top.From(topic("orders")).JoinTable(prices, first)
			priced.To(topic("priced"))
			if added {
				priced.SelectKey(keyOf).Repartition("by-item").JoinTable(prices, first).To(topic("out"))
			}
		},
		"only through a topic whose other readers would receive them twice": func(top *topology.Topology, added bool) {
			rows := top.From(topic("rows")).ToTable("rows")
			joined := rows.Join(rows.JoinForeign("parents", rows, keyOf, first), first)
			joined.To(topic("joined"))
			if added {
				joined.To(topic("out"))
			}
		},
	} {
		former, next := versions(t, program)
		if _, err := schedule.Run(next, schedule.Input{}, 1, schedule.Options{Former: former}); !errors.Is(err, schedule.ErrDeployRefused) || !strings.Contains(err.Error(), want) {
			t.Errorf("the deploy is not refused with %q: %v", want, err)
		}
	}
}

// The previous program reads its partitions at different speeds, and stops in the middle of the backlog.
func TestRebuildKeepsOrderWhileThePreviousProgramLags(t *testing.T) {
	slow.Extra(t)
	const want = "abcdefghijklmnopqrstuvwxyz"
	all := func(string) string { return "all" }
	concatenate := func(a, b string) string { return a + b }
	byLetter := topology.EventTime(func(v string) time.Time { return time.UnixMilli(int64(v[0])) })
	partitions := make([][]plan.Record, 3)
	for i, letter := range want { // in the previous program's time, the partitions are shifted against each other
		partitions[i%3] = append(partitions[i%3], at(int64(1+i+i%3*5), fmt.Sprint(i%3), string(letter)))
	}
	type texts = *topology.Stream[string, string]
	for name, previous := range map[string]func(texts){
		"stateless": func(texts) {},
		"windows": func(in texts) {
			in.GroupBy("one", all).Window(topology.Tumbling(4 * time.Millisecond).Grace(0)).Count("n")
		},
		"other order": func(in texts) {
			in.Filter(func(v string) bool { return v < "k" }).GroupBy("one", all).Reduce("first", concatenate)
		},
	} {
		former, next := versions(t, func(top *topology.Topology, added bool) {
			var options []topology.SourceOption
			if added {
				options = append(options, byLetter)
			}
			in := top.From(topic("in"), options...)
			in.To(topic("copy"))
			previous(in)
			if added {
				in.GroupBy("all", all).Reduce("trail", concatenate).Stream().Peek(func(string) {}).To(topic("out"))
			}
		})
		for seed := range slow.Rounds[uint64](20, 100) {
			options := schedule.Options{Former: former, CatchesUp: seed%4 == 0, Pace: schedule.Backlog, Stores: true}
			o, err := schedule.Run(next, schedule.Input{Records: map[string][][]plan.Record{"in": partitions}}, seed, options)
			if err != nil {
				t.Fatal(name, err)
			}
			if got := string(o.Stores["trail"]["all"]); got != want {
				t.Fatalf("%s, %s: the store has %q", name, o.Schedule, got)
			}
		}
	}
}
