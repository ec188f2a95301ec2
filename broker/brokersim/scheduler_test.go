package brokersim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/testenv/slow"
)

func newTestScheduler(t *testing.T) *Scheduler {
	return newScheduler(1, func(format string, args ...any) { t.Errorf(format, args...) })
}

func toTheEnd() bool { return false }

// TestEventsComeByTimeAndThenInOrder compares the queue with a list that is sorted.
func TestEventsComeByTimeAndThenInOrder(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var q eventQueue
		var model []event
		for order := range rapid.IntRange(1, 200).Draw(rt, "steps") {
			if len(model) > 0 && rapid.IntRange(0, 2).Draw(rt, "pop") == 0 {
				at, ok := q.next()
				if e := q.pop(); !ok || at != e.at || e.at != model[0].at || e.order != model[0].order || e.life != model[0].life {
					rt.Fatalf("got event %d at %d, want %d at %d", e.order, e.at, model[0].order, model[0].at)
				}
				model = model[1:]
				continue
			}
			e := event{at: time.Duration(rapid.IntRange(0, 9).Draw(rt, "at")), order: order, life: &Life{}}
			q.push(e)
			n, _ := slices.BinarySearchFunc(model, e, func(a, b event) int {
				if a.at <= b.at {
					return -1
				}
				return 1
			})
			model = slices.Insert(model, n, e)
		}
		if _, ok := q.next(); ok != (len(model) > 0) {
			rt.Fatalf("%d events are left, the queue says %v", len(model), ok)
		}
	})
}

// TestKilledTasksEndWhereTheyWait kills a process of which one task waits, one has ended
// and one wants to wait as it ends.
func TestKilledTasksEndWhereTheyWait(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	s := newTestScheduler(t)
	l, other := s.NewLife(), s.NewLife()
	var did []string
	say := func(format string, args ...any) { did = append(did, fmt.Sprintf(format, args...)) }
	l.Go(func() { say("short") })
	l.Go(func() {
		defer say("ended")
		defer func() {
			say("ending")
			s.Sleep(time.Second)
			say("never")
		}()
		s.Sleep(time.Second)
		say("never")
	})
	s.run(time.Millisecond, toTheEnd)
	l.Go(func() { say("never") })
	l.Kill()
	// A later task does not continue when those of a killed process are woken.
	for range 2 {
		other.Go(func() {
			s.Sleep(time.Minute)
			say("other after %v", s.now.Round(time.Second))
		})
	}
	s.run(time.Hour, toTheEnd)
	other.Kill()
	s.end()
	if got, want := strings.Join(did, ", "), "short, ending, ended, other after 1m0s, other after 1m0s"; got != want {
		t.Errorf("tasks did: %s; want: %s", got, want)
	}
}

// A simulated cluster must not leak goroutines, because one command runs thousands of clusters.
func TestNothingIsLeftOfACluster(t *testing.T) {
	slow.Extra(t)
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	for _, v := range Run(Config{Seed: 3, Duration: 20 * time.Second}).Violations {
		t.Error(v)
	}
}
