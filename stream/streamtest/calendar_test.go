package streamtest_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var windowCounts = topology.NewTopic("window-counts", serde.Calendar(serde.String), serde.Int64)

// trial is one run of a test with random input.
type trial struct {
	*rand.Rand
	*streamtest.Driver
}

// trials runs a topology with several seeds and sizes of the cache.
func trials(t *testing.T, name string, top *topology.Topology, f func(*testing.T, trial)) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(name, "/seed=", seed), func(t *testing.T) {
			cache := streamtest.CacheBytes([]int{0, 1000, 1 << 20}[seed%3])
			f(t, trial{rand.New(rand.NewPCG(seed, 0)), streamtest.New(t, top, cache, streamtest.ManualCommit(), streamtest.StartAt(epoch))})
		})
	}
}

// disturb sometimes commits, crashes or restarts.
func (r trial) disturb() {
	if n := r.IntN(15); n < 3 {
		[]func(){r.Commit, r.Crash, r.Restart}[n]()
	}
}

func countWindows(w topology.Windows, opts ...topology.WindowOption) *topology.Topology {
	top := topology.New()
	top.From(lines).GroupByKey().Window(w).Count("n", opts...).To(windowCounts)
	return top
}

// finalCounts adds up all results, so that a window that was emitted twice has a wrong count.
func finalCounts(d *streamtest.Driver) map[topology.WindowedKey[string]]int64 {
	sums := map[topology.WindowedKey[string]]int64{}
	for _, r := range d.Output(windowCounts).Read() {
		sums[r.Key] += r.Value
	}
	return sums
}

func TestCalendarWindowsAgainstBatch(t *testing.T) {
	slow.Extra(t)
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	const grace = 5 * time.Hour
	for windows, begins := range map[topology.Windows]func(time.Time) bool{
		topology.Days(berlin).Grace(0):               func(time.Time) bool { return true },
		topology.Weeks(berlin, time.Monday).Grace(0): func(day time.Time) bool { return day.Weekday() == time.Monday },
		topology.Months(berlin).Grace(0):             func(day time.Time) bool { return day.Day() == 1 },
	} {
		bound := func(from time.Time, step time.Duration) int64 {
			for from.Hour() != 0 || !begins(from) {
				from = from.Add(step)
			}
			return from.UnixMilli()
		}
		top := topology.New()
		everyStepCounts := topology.TimeGuards(0, 0) // the records are hours apart, and each of them decides what is late
		top.From(lines, everyStepCounts).GroupByKey().Window(windows.Grace(grace)).Count("n", topology.OnWindowClose()).To(windowCounts)
		trials(t, windows.String(), top, func(t *testing.T, r trial) {
			in := r.Driver.Input(lines)
			want := map[topology.WindowedKey[string]]int64{}
			now := time.Date(2026, time.Month(3+7*r.IntN(2)), 20, 0, 0, 0, 0, berlin)
			latest := int64(0)
			for range 150 {
				now = now.Add(time.Duration(r.IntN(6)) * time.Hour)
				key := fmt.Sprint(r.IntN(5))
				at := now.Add(-time.Duration(r.IntN(20)) * time.Hour)
				in.Send(key, "", at)
				w := topology.Window{Start: bound(at, -time.Hour), End: bound(at.Add(time.Hour), time.Hour)}
				latest = max(latest, at.UnixMilli())
				if latest < w.End+grace.Milliseconds() {
					want[topology.WindowedKey[string]{Key: key, Window: w}]++
				}
				r.disturb()
			}
			r.Commit()
			for _, e := range r.Driver.WindowStore("n", serde.String, serde.Int64).All() {
				if n := want[topology.WindowedKey[string]{Key: e.Key, Window: e.Window}]; e.Value != n {
					t.Errorf("the store has %v, want %d", e, n)
				}
			}
			in.Send("last", "", now.AddDate(1, 0, 0))
			r.Commit()
			if got := finalCounts(r.Driver); !maps.Equal(got, want) {
				t.Errorf("got %v\nwant %v", got, want)
			}
		})
	}
}
