package budget

import (
	"math"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/state"
)

func TestDefault(t *testing.T) {
	const machine = "MemTotal:        8388608 kB\nMemFree: 1 kB\n"
	for _, c := range []struct {
		name    string
		gcLimit int64
		files   map[string]string
		want    int64
	}{
		{"not Linux", 0, nil, 1 << 30},
		{"GOMEMLIMIT", 300 << 20, map[string]string{"proc/meminfo": machine}, 300 << 20},
		{"no limit", 0, map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "max\n"}, 2 << 30},
		{"container", 0, map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "805306368\n"}, 512 << 20},
		{"limit of a parent", 0, map[string]string{
			"proc/self/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/b/memory.max": "999999999999\n", "sys/fs/cgroup/a/memory.max": "805306368\n",
		}, 512 << 20},
		{"cgroup v1", 0, map[string]string{
			"proc/self/cgroup": "3:cpu:/x\n4:memory:/docker/1\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "805306368\n",
		}, 512 << 20},
		{"cgroup v1 without a limit", 0, map[string]string{
			"proc/meminfo": machine, "proc/self/cgroup": "4:memory:/\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
		}, 2 << 30},
	} {
		root := fstest.MapFS{}
		for name, content := range c.files {
			root[name] = &fstest.MapFile{Data: []byte(content)}
		}
		if got := defaultOf(c.gcLimit, root); got != c.want {
			t.Errorf("%s: %d MiB, want %d", c.name, got>>20, c.want>>20)
		}
	}
}

// lines passes the lines of a log to a channel.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

func TestCollectorFollowsTheBudgets(t *testing.T) {
	if ownLimit() > 0 {
		t.Skip("GOMEMLIMIT is set")
	}
	limit := func() int64 { return debug.SetMemoryLimit(-1) }
	log := make(lines, 1)
	stop := Budget(64<<20).Enforce(64<<20, zerolog.New(log), false)
	stopOther := Budget(32<<20).Enforce(32<<20, zerolog.Nop(), false)
	if limit() != 96<<20 {
		t.Errorf("two apps have a limit of %d MiB", limit()>>20)
	}
	stopOther()

	table := make([]byte, 100<<20)
	runtime.GC()
	if warning := <-log; !strings.Contains(warning, "raise Config.MemoryBytes") || strings.Contains(warning, "StateDir") || limit() < 125<<20 {
		t.Errorf("with 100 MiB in use, the limit is %d MiB and the log says %s", limit()>>20, warning)
	}
	runtime.KeepAlive(table)
	runtime.GC()
	await.True(t, "the limit returns to the budget", func() bool { return limit() == 64<<20 })
	stop()
	if limit() != math.MaxInt64 {
		t.Errorf("without an app, the limit is %d", limit())
	}
}

func TestGarbageFollowsTheCostOfMarking(t *testing.T) {
	for _, c := range []struct {
		liveMiB, scannableMiB int64
		want                  int
	}{{0, 0, 100}, {50, 1, 100}, {128, 1, 50}, {1000, 1, 25}, {1000, 200, 40}, {1000, 900, 100}} {
		if got := percentFor(c.liveMiB<<20, garbageByCost(c.scannableMiB<<20)); got != c.want {
			t.Errorf("%d MiB of which %d are scannable: GOGC is %d, want %d", c.liveMiB, c.scannableMiB, got, c.want)
		}
	}
}

func TestCollectorSetsOnlyTheDefaultPercent(t *testing.T) {
	if ownLimit() > 0 {
		t.Skip("GOMEMLIMIT is set")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(defaultPercent))
	buffers := make([]byte, 300<<20)
	runtime.GC()
	for before, want := range map[int]int{defaultPercent: lowestPercent, 200: 200, -1: -1} {
		debug.SetGCPercent(before)
		stop := Budget(1<<30).Enforce(1<<30, zerolog.Nop(), false)
		during := readHeap().percent
		stop()
		if after := readHeap().percent; during != want || after != before {
			t.Errorf("GOGC went from %d to %d and then %d, want %d in between", before, during, after, want)
		}
	}
	runtime.KeepAlive(buffers)
}

func TestLimitLeavesRoomForGarbage(t *testing.T) {
	const overhead = 20
	for name, c := range map[string]struct{ total, divided, perSecond, live, want int64 }{
		"an ordinary app":              {1000, 1000, 0, 200, 1000},
		"an app beyond its budget":     {1000, 1000, 8000, 2000, 2500 + overhead},
		"a small rollup":               {1000, 48, 50, 100, 148 + overhead},
		"a large rollup":               {1000, 48, 50, 400, 500 + overhead},
		"pass-through":                 {1000, 48, 400, 200, 300 + overhead},
		"pass-through near its budget": {300, 48, 400, 200, 300},
	} {
		if got := limitFor(c.total, c.divided, c.perSecond, heapFigures{live: c.live, overhead: overhead}); got != c.want {
			t.Errorf("%s: the limit is %d, want %d", name, got, c.want)
		}
	}
}

func TestDividedBudgetLowersTheLimit(t *testing.T) {
	if ownLimit() > 0 {
		t.Skip("GOMEMLIMIT is set")
	}
	const whole = 1 << 40
	defer debug.SetGCPercent(debug.SetGCPercent(defaultPercent))
	Budget(whole).Enforce(whole, zerolog.Nop(), false)() // an app that has stopped no longer counts
	for percent, wantLower := range map[int]bool{defaultPercent: true, 200: false} {
		debug.SetGCPercent(percent)
		stop := Budget(whole).Enforce(Smallest, zerolog.Nop(), false)
		limit := debug.SetMemoryLimit(-1)
		stop()
		if isLower := limit < whole; isLower != wantLower {
			t.Errorf("with GOGC=%d, the limit is %d MiB", percent, limit>>20)
		}
	}
}

func TestAllocationRateIsAnAverage(t *testing.T) {
	var rate allocationRate
	start := time.Now()
	for _, c := range []struct {
		elapsed         time.Duration
		allocated, want int64
	}{{0, 5000, 0}, {time.Second, 5800, 0}, {2 * time.Second, 5800, 400}, {3 * time.Second, 5800, 400}, {6 * time.Second, 6000, 50}} {
		rate.observe(c.allocated, start.Add(c.elapsed))
		if rate.perSecond != c.want {
			t.Errorf("after %v, the rate is %d, want %d", c.elapsed, rate.perSecond, c.want)
		}
	}
}

func TestOnlyAnAppOfRollupsDividesLessThanItsBudget(t *testing.T) {
	oneStore := []state.Spec{{Name: "store"}}
	const (
		stateless = iota
		table
		rollup
	)
	p := &plan.Physical{SubTopologies: []plan.SubTopology{
		stateless: {},
		table:     {Stores: oneStore, Operators: []plan.Operator{{}}},
		rollup:    {Stores: oneStore, Operators: []plan.Operator{{Properties: prop.Properties{Holds: prop.HoldsSamples}}}},
	}}
	tasks := func(subTopology, count int) []plan.TaskID {
		return slices.Repeat([]plan.TaskID{{SubTopology: subTopology}}, count)
	}
	const whole = Budget(1 << 30)
	for name, c := range map[string]struct {
		tasks []plan.TaskID
		want  Budget
	}{
		"no stores":                {tasks(stateless, 4), whole},
		"a rollup":                 {tasks(rollup, 8), 48 << 20},
		"a rollup and a sink":      {slices.Concat(tasks(rollup, 8), tasks(stateless, 4)), 48 << 20},
		"a rollup and a table":     {slices.Concat(tasks(rollup, 8), tasks(table, 1)), whole},
		"many partitions":          {tasks(rollup, 64), 256 << 20},
		"more than the budget has": {tasks(rollup, 1000), whole},
	} {
		if got := whole.ToDivide(p, c.tasks); got != c.want {
			t.Errorf("%s: %d MiB, want %d", name, got>>20, c.want>>20)
		}
	}
}
