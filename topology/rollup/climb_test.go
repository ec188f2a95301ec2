package rollup

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/testenv/slow"
)

const firstScrape = 1_800_000_000_000

// oneCounter returns a collector whose slot 0 holds a counter without samples.
func oneCounter() *collector {
	c := &collector{pages: []*page{new(page)}}
	c.head.Limits = Config{}.limits()
	c.at(0).kind = isCounter
	return c
}

func TestBusyCountersNeedLittleMemory(t *testing.T) {
	for name, initial := range map[string]float64{"new": 0, "old": 1e9} {
		c := oneCounter()
		largest := 0
		for scrape := range int64(15) {
			c.apply(0, &metric.Reading{Time: firstScrape + 15_000*scrape, Value: initial + float64(1500*scrape+scrape*scrape)})
			if c.at(0).more != nil {
				t.Fatalf("the %s counter has an unpacked doubt after scrape %d", name, scrape)
			}
			largest = max(largest, len(c.climbAt(0)))
		}
		if largest == 0 || largest > 32 || c.pages[0].climbs != nil {
			t.Errorf("the %s counter's climb took up to %d bytes, and its page is left with %v", name, largest, c.pages[0].climbs)
		}
	}
}

func memoryInUse() runtime.MemStats {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // it takes two collections to empty a sync.Pool
	runtime.ReadMemStats(&stats)
	return stats
}

// TestBytesPerCounter has the same counters as the benchmarks named rollup-memory. It measures the process's heap, so it must
// not run in parallel with other tests.
func TestBytesPerCounter(t *testing.T) {
	slow.Extra(t)
	const pages, scrapes = 300, 14
	const counters = pages * pageSize
	for name, kind := range map[string]struct{ initial, growth, spread, mostLive, mostAllocated int }{
		"slow":         {initial: 1e6, growth: 0, spread: 100, mostLive: 80, mostAllocated: 100},
		"busy and old": {initial: 1e9, growth: 1000, spread: 1000, mostLive: 100, mostAllocated: 500},
		"busy and new": {initial: 0, growth: 1000, spread: 1000, mostLive: 115, mostAllocated: 800},
	} {
		random := rand.New(rand.NewPCG(1, 2))
		c := oneCounter()
		before := memoryInUse()
		for len(c.pages) < pages {
			c.pages = append(c.pages, new(page))
		}
		var live, allocated int
		for scrape := range int64(scrapes) {
			for slot := range int32(counters) {
				s := c.at(slot)
				s.kind |= isCounter
				value := max(float64(kind.initial), s.value) + float64(kind.growth+random.IntN(kind.spread))
				c.apply(slot, &metric.Reading{Time: firstScrape + 15_000*scrape, Value: value})
			}
			now := memoryInUse()
			live = max(live, (int(now.HeapAlloc)-int(before.HeapAlloc))/counters)
			allocated = int(now.TotalAlloc-before.TotalAlloc) / counters
		}
		runtime.KeepAlive(c)
		t.Logf("%s: up to %d bytes per counter are live, and %d were allocated", name, live, allocated)
		if live > kind.mostLive || allocated > kind.mostAllocated {
			t.Errorf("%s: want at most %d and %d bytes", name, kind.mostLive, kind.mostAllocated)
		}
	}
}

func TestClimbListKeepsEachClimb(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var list *climbList
	var want [pageSize]climb
	for round := range 2000 {
		changed := random.Int32N(pageSize)
		want[changed] = bytes.Repeat([]byte{byte(round)}, random.IntN(2)*random.IntN(16*maxCounted))
		list = list.with(changed, want[changed])
		for i := range int32(pageSize) {
			if !bytes.Equal(list.at(i), want[i]) {
				t.Fatalf("round %d replaced climb %d, and now climb %d is wrong", round, changed, i)
			}
		}
	}
	for i := range int32(pageSize) {
		list = list.with(i, nil)
	}
	if list != nil {
		t.Errorf("a list without climbs still has %d bytes", len(list.packed))
	}
}

// nextOddSample returns a sample that usually continues a busy counter, but may do anything else.
func nextOddSample(random *rand.Rand, last metric.Reading) metric.Reading {
	r := metric.Reading{Time: last.Time + 15_000, Value: last.Value + float64(random.IntN(2000)), Start: last.Start}
	switch random.IntN(40) {
	case 0, 1, 2:
		r.Time = last.Time + 1 + random.Int64N(40_000)
	case 3, 4:
		r.Time = last.Time + 1 + random.Int64N(14_000)
		r.Value = float64(random.IntN(2) * random.IntN(1+int(last.Value)))
	case 5:
		r.Value += 1e6
	case 6:
		r.Value += random.Float64()
	case 7:
		r.Replica = 1
	case 8:
		r.Start = firstScrape - 1e6
	case 9:
		r.Delta = true
	case 10:
		r.Histogram = &metric.Histogram{Count: r.Value, ZeroCount: r.Value}
	}
	return r
}

func TestPackingADoubtLosesNothing(t *testing.T) {
	packed := 0
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 1))
		c := oneCounter()
		c.at(1).kind = isCounter // a neighbor, which shares the page and the memory for unpacking
		plain := oneCounter()    // its doubt is never packed
		want := plain.at(0)
		r := metric.Reading{Time: firstScrape}
		for i := range 20 {
			r = nextOddSample(random, r)
			c.apply(0, &r)
			c.apply(1, &metric.Reading{Time: firstScrape + 15_000*int64(i), Value: float64(1000 * i)})
			want.hear(&r, &plain.head.moment, plain.head.Limits)
			want.countUntil(r.Time - 1)
			want.grow(&r, &plain.head.eventTime)
			want.remember(&r, 0)

			c.unpackDoubt(0)
			if got := c.at(0); !bytes.Equal(got.append(nil, &c.head.moment), want.append(nil, &c.head.moment)) {
				t.Fatalf("seed %d: sample %d leaves %+v, want %+v", seed, i, got.more, want.more)
			}
			c.packDoubt(0)
			if len(c.climbAt(0)) == 0 {
				continue
			}
			packed++
			if want.time <= want.more.doubt.holdUntil && !c.climbAt(0).isFresh() {
				t.Fatalf("seed %d: sample %d holds no window open", seed, i)
			}
		}
	}
	if packed < 5000 {
		t.Errorf("only %d doubts were packed", packed)
	}
}
