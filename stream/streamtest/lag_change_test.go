package streamtest_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

// countByWindow counts results by five minutes, after a repartition.
func countByWindow(results *topology.Stream[string, string]) {
	results.Filter(func(r string) bool { return !strings.Contains(strings.ToLower(r), "z") }).
		SelectKey(func(string) string { return "all" }).Repartition("all").GroupByKey().
		Window(topology.Tumbling(5*time.Minute).Grace(0)).Count("counts", topology.OnWindowClose()).DropWindow().To(joinTotals)
}

func countedSoFar(d *streamtest.Driver) (sum int) {
	for _, r := range d.Output(joinTotals).Read() {
		sum += int(r.Value)
	}
	return sum
}

// editedJoin is a join whose results are counted by window. A new metric or a new version makes a deploy rebuild the join.
type editedJoin struct {
	paidJoin
	metrics, version int
}

func (j editedJoin) program() *topology.Topology {
	top := topology.New()
	results := j.add(top, topology.Version(j.version))
	results.To(joinResults)
	countByWindow(results)
	for i := range j.metrics {
		results.GroupByKey().Count(fmt.Sprint("metric", i))
	}
	return top
}

// edited changes each setting with some probability.
func (j editedJoin) edited(random *rand.Rand) editedJoin {
	if random.IntN(2) == 0 {
		j.kind = []string{"inner", "left", "outer"}[random.IntN(3)]
	}
	for _, setting := range []*time.Duration{&j.before, &j.after, &j.grace} {
		if random.IntN(3) == 0 {
			*setting = []time.Duration{0, 10, 40}[random.IntN(3)]
		}
	}
	switch random.IntN(8) {
	case 0, 1, 2:
		j.metrics++
	case 3:
		j.version++
	}
	return j
}

func TestWindowsCountEachResultAfterAnyEditOfAJoin(t *testing.T) {
	slow.Extra(t)
	seeds := []uint64{499, 1508, 1776} // these raise the grace of a rebuilt join
	for seed := range uint64(130) {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 0))
		j := editedJoin{paidJoin: paidJoin{"inner", 10, 10, 40}, version: 1}.edited(random)
		history := []editedJoin{j}
		d := streamtest.New(t, j.program(), streamtest.ManualCommit())
		now := 100
		send := func() {
			for range 8 {
				now += 1 + random.IntN(6)
				disorder := []int{0, 0, 8, 30}[random.IntN(4)]
				sendAt(d, fmt.Sprint(string("abcABC"[random.IntN(6)]), now-disorder))
			}
			sendAt(d, fmt.Sprintf("z%d Z%[1]d", now))
		}
		for range 2 {
			send()
			settle(d)
			if random.IntN(2) == 0 {
				send()
				d.CommitOnce() // the join's results are now in flight
				d.Crash()
			}
			if next := j.edited(random); d.Deploy(next.program()) == nil {
				j = next
				history = append(history, j)
			}
		}
		send()
		sendAt(d, "z2000 Z2000")
		settle(d)
		counted, results := countedSoFar(d), joinedSoFar(d)
		isRecounted := j.version != history[0].version // the rebuilt windows count the results of a replay
		if late := d.Late("counts"); len(late) > 0 || (counted != len(results) && !isRecounted) {
			t.Errorf("seed %d: after %v, the windows have counted %d of %d results, and %d were late", seed, history, counted, len(results), len(late))
		}
	}
}

func TestWindowsCountTheResultsInFlightAfterAGraceIsLowered(t *testing.T) {
	program := func(grace time.Duration) *topology.Topology {
		top := topology.New()
		countByWindow(top.From(joinOrders).Filter(func(r string) bool { return r[0] != 'z' }).GroupByKey().
			Window(topology.Tumbling(time.Minute).Grace(grace)).Count("minutes", topology.OnWindowClose()).DropWindow().
			MapValues(func(int64) string { return "minute" }))
		return top
	}
	d := streamtest.New(t, program(time.Hour), streamtest.ManualCommit())
	sendAt(d, "a10 b20 c70")
	settle(d)
	sendAt(d, "z100")
	d.CommitOnce()
	d.Crash()
	mustDeploy(t, d, program(0))
	sendAt(d, "z2000")
	settle(d)
	if counted := countedSoFar(d); counted != 3 {
		t.Errorf("the windows have counted %d of 3 results", counted)
	}
}
