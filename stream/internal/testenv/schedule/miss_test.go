package schedule_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
)

// shop is an app with the default waits, which looks up the cities of orders.
type shop struct {
	*schedule.World
	t *testing.T
}

// lookUp writes the city of each order, or "?".
func lookUp(orders *textStream, cities *textTable) {
	orders.LeftJoinTable(cities, func(_, city string, found bool) string {
		if !found {
			return "?"
		}
		return city
	}).To(topic("out"))
}

func plainLookup(top *topology.Topology) {
	lookUp(top.From(topic("orders")), top.From(topic("cities")).ToTable("city"))
}

func repartitionedLookup(top *topology.Topology) {
	lookUp(top.From(topic("orders")).Repartition("by-customer"), top.From(topic("cities")).Repartition("rows").ToTable("city"))
}

// newShop returns a shop that hasn't started.
func newShop(t *testing.T, program func(*topology.Topology)) shop {
	t.Helper()
	return newPartitionedShop(t, program, nil)
}

func newPartitionedShop(t *testing.T, program func(*topology.Topology), partitions map[string]int32) shop {
	t.Helper()
	w, err := schedule.NewWorld(build(t, program), partitions, 1, schedule.Options{Calm: true, Pace: schedule.Timed})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		w.Close()
		if w.Err() != nil {
			t.Error(w.Err())
		}
	})
	return shop{w, t}
}

func openShop(t *testing.T, program func(*topology.Topology)) shop {
	t.Helper()
	s := newShop(t, program)
	s.Start()
	s.Settle(0)
	return s
}

func (s shop) write(topic, key, value string, time time.Time) {
	s.Write(topic, 0, at(time.UnixMilli(), key, value))
}

// run runs the app for at least d.
func (s shop) run(d time.Duration) {
	for end := s.Now().Add(d); s.Now().Before(end); {
		s.Settle(0)
	}
}

func (s shop) expect(want string) {
	s.t.Helper()
	expect(s.t, s.World, want)
}

func TestMissWaitsForAnOlderRow(t *testing.T) {
	for name, program := range map[string]func(*topology.Topology){
		"plain":         plainLookup,
		"repartitioned": repartitionedLookup,
		"versioned": func(top *topology.Topology) {
			lookUp(top.From(topic("orders")), top.From(topic("cities")).ToVersionedTable("city", time.Hour))
		},
		"aggregated": func(top *topology.Topology) {
			lookUp(top.From(topic("orders")), top.From(topic("cities")).GroupByKey().Reduce("city", func(a, b string) string { return a + b }))
		},
		"filtered": func(top *topology.Topology) {
			orders := top.From(topic("orders")).MapValues(strings.ToUpper).Filter(func(v string) bool { return v == "ORDER" })
			lookUp(orders, top.From(topic("cities")).ToTable("city"))
		},
	} {
		for _, age := range []time.Duration{0, 1000 * time.Hour} {
			t.Run(fmt.Sprint(name, " ", age), func(t *testing.T) {
				s := openShop(t, program)
				ordered := s.Now().Add(-age)
				s.write("orders", "ann", "order", ordered)
				s.write("orders", "bob", "order", ordered)
				s.run(3 * time.Second)
				s.expect("")

				s.write("cities", "ann", "Oslo", ordered)
				s.write("cities", "bob", "Rome", ordered.Add(time.Millisecond)) // too new, and shows that no older row follows
				s.Settle(0)
				s.expect("Oslo ?")
			})
		}
	}
}

// The table's watermark has left its second partition behind, and the first one is busy.
func TestMissWaitsForARowFromAnIdlePartition(t *testing.T) {
	s := newPartitionedShop(t, repartitionedLookup, map[string]int32{"cities": 2})
	s.Start()
	keepBusy := func(d time.Duration) {
		for end := s.Now().Add(d); s.Now().Before(end); s.Settle(0) {
			s.write("cities", "other", "Rome", s.Now())
		}
	}
	keepBusy(40 * time.Second)
	ordered := s.Now()
	s.write("orders", "ann", "order", ordered)
	s.write("orders", "bob", "order", ordered)
	keepBusy(3 * time.Second)
	s.expect("")
	s.Write("cities", 1, at(ordered.UnixMilli(), "ann", "Oslo"))
	keepBusy(4 * time.Second)
	s.expect("Oslo ?")
}

func TestMissKeepsWaitingAfterARestart(t *testing.T) {
	for _, program := range []func(*topology.Topology){plainLookup, repartitionedLookup} {
		s := openShop(t, program)
		ordered := s.Now()
		s.write("orders", "ann", "order", ordered)
		s.run(time.Second)
		s.Restart()
		s.run(2 * time.Second)
		s.write("cities", "ann", "Oslo", ordered)
		s.Settle(0)
		s.expect("Oslo")
	}
}

func TestMissWaitsForTheRenewalOfAnExpiredRow(t *testing.T) {
	s := openShop(t, func(top *topology.Topology) {
		cities := top.From(topic("cities")).ToTable("city", topology.TTL(10*time.Second))
		cities.Stream().To(topic("moves")) // so timers remove the rows
		lookUp(top.From(topic("orders")), cities)
	})
	s.write("cities", "ann", "Oslo", s.Now())
	s.run(15 * time.Second)
	ordered := s.Now()
	s.write("orders", "ann", "order", ordered)
	s.run(2 * time.Second)
	s.write("cities", "ann", "Rome", ordered)
	s.Settle(0)
	s.expect("Rome")
}

// Each half second brings 500 misses. Old rows of other keys keep arriving too, so the table is never quiet.
func TestWaitsOfMissesDoNotAddUp(t *testing.T) {
	for _, program := range []func(*topology.Topology){plainLookup, repartitionedLookup} {
		s := openShop(t, program)
		began := s.Now()
		var written []time.Time
		countUntil := func(until time.Time) (n int) {
			for n < len(written) && !written[n].After(until) {
				n++
			}
			return n
		}
		for s.Now().Sub(began) < 12*time.Second {
			for range 500 {
				s.write("orders", fmt.Sprint(len(written)), "order", s.Now())
				written = append(written, s.Now())
			}
			s.write("cities", "other", "Oslo", began)
			s.Settle(0)
			least, most := countUntil(s.Now().Add(-6*time.Second)), countUntil(s.Now().Add(-5*time.Second))
			if got := len(s.Topics["out"][0]); got < least || got > most {
				t.Fatalf("after %v, there are %d results, want %d to %d", s.Now().Sub(began), got, least, most)
			}
		}
	}
}

func TestBacklogOfMissesDoesNotWait(t *testing.T) {
	for _, program := range []func(*topology.Topology){plainLookup, repartitionedLookup} {
		s := newShop(t, program)
		s.write("orders", "ann", "order", s.Now().Add(-time.Hour))
		s.write("orders", "bob", "order", s.Now().Add(-6*time.Second))
		s.write("orders", "eve", "order", s.Now())
		s.Start()
		s.Settle(0)
		s.expect("? ?")
		s.run(5 * time.Second)
		s.expect("? ? ?")
	}
}

// In each program, the visitor has no row, but doesn't miss either.
func TestRecordThatWillNotMissDoesNotWait(t *testing.T) {
	isOrder := func(v string) bool { return v == "order" }
	var peeks int
	for name, c := range map[string]struct {
		before  func(*textStream) *textStream
		dropped int
		peeks   int
	}{
		"filter": {before: func(s *textStream) *textStream { return s.Filter(isOrder) }},
		"branch": {before: func(s *textStream) *textStream { return s.Branch(isOrder)[0] }},
		"peek": {peeks: 2, before: func(s *textStream) *textStream {
			return s.Peek(func(string) { peeks++ }).MapValues(strings.ToLower).Filter(isOrder)
		}},
		"error": {dropped: 1, before: func(s *textStream) *textStream {
			return s.MapValuesRecord(func(r *topology.Record[string, string]) (string, error) {
				if !isOrder(r.Value) {
					return "", errors.New("no order")
				}
				return r.Value, nil
			}, topology.OnError(topology.Skip())).Filter(isOrder)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			peeks = 0
			s := openShop(t, func(top *topology.Topology) {
				lookUp(c.before(top.From(topic("orders"))), top.From(topic("cities")).ToTable("city"))
			})
			s.write("cities", "ann", "Oslo", s.Now().Add(-time.Second))
			s.write("orders", "visitor", "view", s.Now())
			s.write("orders", "ann", "order", s.Now())
			s.Settle(0)
			s.expect("Oslo")
			dropped := 0
			for _, n := range s.Dropped {
				dropped += n
			}
			if dropped != c.dropped || peeks != c.peeks {
				t.Errorf("%d drops and %d calls of Peek, want %d and %d", dropped, peeks, c.dropped, c.peeks)
			}
		})
	}
}

func TestRecordThatAddsItsOwnRowDoesNotWait(t *testing.T) {
	s := openShop(t, func(top *topology.Topology) {
		orders := top.From(topic("orders")).Repartition("by-customer")
		all := orders.GroupByKey().Reduce("all", func(a, b string) string { return a + b })
		lookUp(orders.Filter(func(v string) bool { return v != "" }), all)
	})
	s.write("orders", "ann", "tea", s.Now())
	s.Settle(0)
	s.expect("tea")
}

func TestIdleTimeoutOfATableShortensTheWait(t *testing.T) {
	s := openShop(t, func(top *topology.Topology) {
		lookUp(top.From(topic("orders")), top.From(topic("cities"), topology.IdleTimeout(2*time.Second)).Repartition("rows").ToTable("city"))
	})
	s.write("orders", "ann", "order", s.Now())
	s.Settle(0)
	s.expect("")
	s.run(2 * time.Second)
	s.expect("?")
}

// The drain begins while an order waits behind a repartition, and the row takes longer than a drain accepts other input.
func TestDrainWaitsForAMissingRow(t *testing.T) {
	start := time.Date(2024, 3, 20, 0, 0, 0, 0, time.UTC)
	in := schedule.Input{Records: map[string][][]plan.Record{
		"cities": {{at(start.UnixMilli(), "ann", "Oslo")}},
		"orders": {{at(start.UnixMilli(), "ann", "order")}},
	}}
	p := build(t, repartitionedLookup)
	for seed := range uint64(20) {
		o, err := schedule.Run(p, in, seed, schedule.Options{
			Pace: schedule.Timed, Start: start, Delays: map[string]time.Duration{"cities": 4500 * time.Millisecond}, Drain: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := inOrder(o); got != "Oslo" {
			t.Fatalf("the output is %q (%s)", got, o.Schedule)
		}
	}
}
