package task_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/topology"
)

// eachFinalCount runs a test with a final count over the topics "busy" and "fed".
func eachFinalCount(t *testing.T, test func(w *world, send func(topic string, times ...int64))) {
	for name, prepare := range map[string]func(*stream) *stream{
		"in the same task": func(s *stream) *stream { return s },
		"after a repartition": func(s *stream) *stream {
			return s.SelectKey(func(string) string { return "all" }).Repartition("by-key")
		},
	} {
		t.Run(name, func(t *testing.T) {
			top := topology.New()
			prepare(top.From(topic("busy")).Merge(top.From(topic("fed")))).GroupByKey().
				Window(topology.Tumbling(time.Second).Grace(0)).Count("counts", topology.OnWindowClose()).
				Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
				return k.Key, fmt.Sprint(k.Start, ":", n)
			}).To(topic("out"))
			w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
			test(w, func(topic string, times ...int64) {
				for _, at := range times {
					w.send(event{Topic: topic, At: at})
				}
			})
		})
	}
}

// An idle feed hangs for less time than it takes to count as behind, while the other input passes the end of a window.
func TestHungFeedHoldsBackFinalWindows(t *testing.T) {
	eachFinalCount(t, func(w *world, send func(string, ...int64)) {
		w.plan.Feeds = []plan.Feed{{Topic: "fed"}}
		var hungAt int64
		w.fed = func() map[string]int64 {
			if hungAt != 0 {
				return map[string]int64{"fed": hungAt}
			}
			return map[string]int64{"fed": w.now - 20}
		}
		send("busy", 1000, 1100)
		w.settle(2 * idleTime)

		hungAt = w.now
		send("busy", 2000, 2100)
		w.settle(time.Second)
		w.expect(nil)
		send("fed", 1500, 1600)
		hungAt = 0
		w.settle(2 * idleTime)
		w.expect([]string{"1000:4"})

		send("busy", 3000, 3100) // a healthy feed holds nothing back
		w.settle(time.Second)
		w.expect([]string{"1000:4", "2000:2"})
	})
}

// An app always lags by ten seconds, and its output is idle while the other input passes the end of a window.
func TestLaggingUpstreamHoldsBackFinalWindows(t *testing.T) {
	const lag = 10 * time.Second
	eachFinalCount(t, func(w *world, send func(string, ...int64)) {
		w.supplied = func() map[string]progress.Supply {
			return map[string]progress.Supply{"fed": {Until: w.now - lag.Milliseconds()}}
		}
		send("busy", 1000, 1100)
		w.settle(4 * idleTime)

		send("busy", 2000, 2100)
		w.settle(lag - time.Second)
		w.expect(nil)
		send("fed", 1500, 1600)
		w.settle(4 * idleTime)
		w.expect([]string{"1000:4"})

		send("busy", 3000, 3100) // the lag delays windows, but they do close
		w.settle(5 * lag)
		w.expect([]string{"1000:4", "2000:2"})
	})
}
