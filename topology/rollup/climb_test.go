package rollup

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/internal/plan/metric"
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
		if largest == 0 || largest > 48 || c.pages[0].climbs != nil {
			t.Errorf("the %s counter's climb took up to %d bytes, and its page is left with %v", name, largest, c.pages[0].climbs)
		}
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
		plain := oneCounter() // its doubt is never packed
		want := plain.at(0)
		r := metric.Reading{Time: firstScrape}
		for i := range 20 {
			r = nextOddSample(random, r)
			c.apply(0, &r)
			want.hear(&r, &plain.head.moment, plain.head.Limits)
			want.countUntil(r.Time - 1)
			want.grow(&r, &plain.head.eventTime)
			want.remember(&r, 0)

			got := *c.at(0)
			c.climbAt(0).restore(&got)
			if !bytes.Equal(got.append(nil, &c.head.moment), want.append(nil, &c.head.moment)) {
				t.Fatalf("seed %d: sample %d leaves %+v, want %+v", seed, i, got.more, want.more)
			}
			if c.climbAt(0) == "" {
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
