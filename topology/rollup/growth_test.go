package rollup_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology/rollup"
)

// visibleGrowth returns each result series' increase as PromQL sees it: the sum of the differences between samples,
// treating a decrease as a counter reset.
func (r *rig) visibleGrowth() map[string]float64 {
	growth, last := map[string]float64{}, map[string]float64{}
	for _, record := range r.Output(results).Read() {
		s := record.Value
		if s.Histogram != nil {
			s.Value = s.Histogram.Count
		}
		if s.Stale {
			continue
		}
		if before, seen := last[record.Key]; seen && s.Value >= before {
			growth[record.Key] += s.Value - before
		} else if seen {
			growth[record.Key] += s.Value
		}
		last[record.Key] = s.Value
	}
	return growth
}

func TestTotalShowsItsStart(t *testing.T) {
	slow.Test(t)
	r := newRig(t, 2, oneRule(rollup.Total))
	for run := range 3 { // each job runs for ten minutes, and reports once
		at := float64(1800*run + 630)
		r.pass(at-625, at)
		p := point(fmt.Sprint("x,run=", run), at, 100)
		p.Start = p.Time - 10*minute
		r.live(p)
		r.pass(at+5, at+1170)
	}
	if got := r.visibleGrowth()["r:x:total1m{}"]; got != 300 {
		t.Errorf("PromQL sees a growth of %v", got)
	}
}

func TestLateGrowthGoesIntoOpenWindows(t *testing.T) {
	config := oneRule(rollup.Increase, rollup.Total)
	config.Rules[0].Every = seconds(120, 600)
	r := newRig(t, 2, config)
	r.live(point("x", 1, 1), point("x", 60, 60))
	r.pass(65, 400)
	for at := 90.0; at <= 390; at += 30 {
		r.send(noon+400*second, point("x", at, at))
	}
	r.Restart()
	r.live(point("x", 420, 420), point("x", 421, stale))
	r.pass(425, 650)
	r.want(t, "r:x:increase10m{} 600:419", "r:x:increase2m{} 120:59 240:stale 480:60 600:stale",
		"r:x:total10m{} 300:0 600:419", "r:x:total2m{} 0:0 120:59 360:stale 480:419 600:stale")
	r.wantDropped(t, "late-sample", 10)
}

func TestRestartDuringALongPauseIsNoCollision(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Total))
	r.live(point("x", 10, 570), point("x", 25, 576))
	r.pass(30, 400)
	r.live(point("x", 400, 571), point("x", 415, 589))
	r.pass(420, 500)
	if got := r.visibleGrowth()["r:x:total1m{}"]; got != 6+589 {
		t.Errorf("the total has grown by %v", got)
	}
}

func TestDeltaOfAForgottenSeriesCountsOnce(t *testing.T) {
	config := oneRule(rollup.Total)
	config.MaxDelay = time.Minute
	r := newRig(t, 1, config)
	first, second := point("x", 10, 5), point("x", 1500, 2)
	first.Delta = true
	second.Delta = true
	r.live(first)
	r.pass(15, 1495)
	r.sendAt(1500, second, first)
	r.pass(1505, 1700)
	if got := r.visibleGrowth()["r:x:total1m{}"]; got != 7 {
		t.Errorf("the total has grown by %v", got)
	}
}

func TestCollidingSendersInventNothing(t *testing.T) {
	slow.Test(t)
	// A counter grows by one each second. It is scraped at an offset, by a server whose clock can be ahead.
	type sender struct {
		value, offset, every, ahead float64
		started                     int64
		replica                     uint32
	}
	for name, senders := range map[string][]sender{
		"far apart":                        {{value: 1e6}, {value: 50, offset: 7}},
		"the lower one first":              {{value: 50}, {value: 1e6, offset: 7}},
		"close together":                   {{value: 1e6}, {value: 9e5, offset: 7}},
		"nearly equal":                     {{value: 1e6}, {value: 1e6 + 900, offset: 7}},
		"with different intervals":         {{value: 1e6, every: 60}, {value: 9e5, offset: 7}},
		"a rare high one":                  {{value: 50, every: 5}, {value: 1e6, offset: 7, every: 60}},
		"a rare high one first":            {{value: 1e6, every: 60}, {value: 9e5, offset: 2, every: 5}},
		"a rare low one first":             {{value: 50, every: 60}, {value: 1e6, offset: 22, every: 5}},
		"just before the other is due":     {{value: 50}, {value: 1e6, offset: 44.5}},
		"a lower one just before":          {{value: 1e6}, {value: 7e4, offset: 44.5}},
		"halfway between":                  {{value: 50}, {value: 1e6, offset: 7.5}},
		"one joins at the end of a window": {{value: 50, every: 30}, {value: 1e6, offset: 118, every: 30}},
		"three":                            {{value: 1e6}, {value: 5e3, offset: 4}, {value: 7e5, offset: 9}},
		"at the same times":                {{value: 50}, {value: 1e6}},
		"with start times":                 {{value: 50, started: -50}, {value: 1e6, offset: 7, started: -1e6}},
		"started together":                 {{value: 1e6, started: -1e5}, {value: 7e5, offset: 7, started: -1e5}},
		"one counter, two clocks":          {{value: 1e6}, {value: 1e6, offset: 3, ahead: 14}},
		"replicas with two clocks":         {{value: 1e6, replica: 1}, {value: 1e6, offset: 3, ahead: 40, replica: 2}},
	} {
		for _, asHistogram := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", asHistogram), func(t *testing.T) {
				var points []metric.Point
				for _, s := range senders {
					for at := 1 + s.offset; at < 300; at += cmp.Or(s.every, 15) {
						p := point("x", at+s.ahead, s.value+at)
						p.Replica = s.replica
						if s.started != 0 {
							p.Start = noon + s.started*second
						}
						if asHistogram {
							p.Histogram = &metric.Histogram{Count: p.Value, ZeroCount: p.Value}
						}
						points = append(points, p)
					}
				}
				slices.SortStableFunc(points, func(a, b metric.Point) int { return cmp.Compare(a.Time, b.Time) })
				r := newRig(t, 1, oneRule(rollup.Total))
				for i, p := range points {
					r.live(p)
					if i < 6 {
						r.Restart()
					}
				}
				r.pass(345, 520)
				if got := r.visibleGrowth()["r:x:total1m{}"]; got < 200 || got > 400 {
					t.Errorf("the total has grown by %v, and each counter by about 290", got)
				}
				if r.Dropped("r-series", "colliding-sample")+r.Dropped("r-series", "other-replica") == 0 {
					t.Error("nothing was reported")
				}
			})
		}
	}
}

// Judging by their values alone, these jobs could be mistaken for two colliding senders.
func TestJobsThatRepeatTheirValuesLoseNothing(t *testing.T) {
	for want, values := range map[float64][]float64{
		300:   slices.Repeat([]float64{0, 100, 100, 100}, 3),
		90:    slices.Repeat([]float64{0, 3, 6, 9}, 10),
		420:   {0, 40, 80, 120, 10, 125, 200, 300},
		15000: slices.Repeat([]float64{0, 5000, 5000, stale}, 3),
	} {
		r := newRig(t, 1, oneRule(rollup.Total))
		for i, value := range values {
			r.live(point("x", float64(1+5*i), value))
		}
		r.pass(200, 400)
		if got := r.visibleGrowth()["r:x:total1m{}"]; got != want {
			t.Errorf("%v has grown by %v", values, got)
		}
	}
}

// A busy server scrapes late now and then, so the next sample comes early. That must not make one sender look like two.
func TestUnpunctualSendersLoseNothing(t *testing.T) {
	slow.Extra(t)
	for name, sender := range map[string]struct {
		// delay is the maximum scrape delay, as a fraction of the interval. next returns a scrape's value.
		delay float64
		next  func(random *rand.Rand, scrape int, last float64) float64
	}{
		"small counters that restart often": {0.6, func(random *rand.Rand, _ int, last float64) float64 {
			if random.IntN(12) == 0 {
				last = 0
			}
			return last + float64(random.IntN(8)/3)
		}},
		"jobs that count to one":  {0.15, func(_ *rand.Rand, scrape int, _ float64) float64 { return float64(min(scrape%4, 1)) }},
		"jobs that count to 5000": {0.15, func(_ *rand.Rand, scrape int, _ float64) float64 { return float64(min(scrape%8/4, 1) * 5000) }},
	} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 2))
			r := newRig(t, 1, oneRule(rollup.Total))
			values := make([]float64, 500*seeds(t, 2))
			want := 0.0
			for scrape := range 60 {
				var points []metric.Point
				for i, last := range values {
					values[i] = sender.next(random, scrape, last)
					if values[i] < last {
						last = 0
					}
					if scrape > 0 {
						want += values[i] - last
					}
					points = append(points, point(fmt.Sprint("x,i=", i), 1+5*(float64(scrape)+sender.delay*random.Float64()), values[i]))
				}
				r.send(noon+int64(5+5*scrape)*second, points...)
			}
			r.pass(305, 520)
			r.wantDropped(t, "colliding-sample", 0)
			got := 0.0
			for _, growth := range r.visibleGrowth() {
				got += growth
			}
			if got != want {
				t.Errorf("the totals have grown by %v, and the counters by %v", got, want)
			}
		})
	}
}

// A busy new counter's first increase looks like a possible collision. That suspicion must not hide the arrival of a
// real second sender.
func TestCollisionDuringAnEarlierDoubt(t *testing.T) {
	for joins := 60.0; joins < 240; joins += 30 {
		r := newRig(t, 1, oneRule(rollup.Total))
		for at := 1.0; at < 400; at += 30 {
			r.live(point("x", at, 50*at))
			if at > joins {
				r.live(point("x", at+26, 1e6))
			}
		}
		r.pass(430, 620)
		if got := r.visibleGrowth()["r:x:total1m{}"]; got > 50*400 {
			t.Errorf("with a second sender from %v on, the total has grown by %v", joins, got)
		}
	}
}

func TestSmallCountersCollideToo(t *testing.T) {
	for _, offset := range []float64{2, 7.5} {
		r := newRig(t, 1, oneRule(rollup.Total))
		for at := 1.0; at < 900; at += 15 {
			r.live(point("x", at, 9), point("x", at+offset, 2))
		}
		r.pass(905, 1100)
		if got := r.visibleGrowth()["r:x:total1m{}"]; got > 100 || r.Dropped("r-series", "colliding-sample") < 50 {
			t.Errorf("the total has grown by %v, and %d samples were reported", got, r.Dropped("r-series", "colliding-sample"))
		}
	}
}

func TestChangeOfReplicaIsNoReset(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Total))
	for at := 1.0; at < 200; at += 5 {
		p := point("x", at, 1e6+at)
		p.Replica = 1
		if at > 100 { // the clock of the second replica is 20 seconds ahead
			p.Replica = 2
			p.Value -= 20
		}
		r.live(p)
	}
	r.pass(200, 400)
	if got := r.visibleGrowth()["r:x:total1m{}"]; got != 175 {
		t.Errorf("the total has grown by %v", got)
	}
}

// generatedSender is a process with one counter, which its sender reads every 30 seconds.
type generatedSender struct {
	requests []modelRequest
	// growth is the increase from the first sample to the last. mayLose is set if the sender is away long enough for the
	// rollup to forget it.
	growth  float64
	mayLose bool
}

const growthLength, growthMemory = 90 * minute, 25 * minute

func generateSender(random *rand.Rand, name string) (s generatedSender) {
	var clock, started int64
	if random.IntN(3) == 0 {
		clock = (random.Int64N(45) - 40) * minute
	}
	outage := random.Int64N(growthLength / 2)
	length := random.Int64N(1 + random.Int64N(growthLength/2))
	keeps := random.IntN(2) == 0
	tellsStart := random.IntN(2) == 0
	isDelta := random.IntN(4) == 0
	s.mayLose = length-clock > growthMemory-5*minute
	var queue []metric.Point
	var value, unsent float64
	for now, reset := random.Int64N(10*minute)+1, int64(0); now < growthLength-20*minute; now += 30 * second {
		isAway := now > outage && now < outage+length
		gain := float64(random.IntN(500))
		isDropped := random.IntN(20) == 0 || (isAway && !keeps)
		if started == 0 {
			started = noon - 24*60*minute
			value = 1e6
			gain = 0
		} else if !isDropped && unsent == 0 && now-reset > 10*minute && random.IntN(30) == 0 { // what was not scraped before a reset is lost anywhere
			started = noon + now + clock - second
			value = 0
			reset = now
		}
		value, unsent = value+gain, unsent+gain
		if !isDropped {
			p := point(name, float64(now+clock)/1000, value)
			if isDelta {
				p.Delta = true
				p.Value = unsent
			} else if tellsStart {
				p.Start = started
			}
			if len(s.requests)+len(queue) > 0 || isDelta {
				s.growth += unsent
			}
			queue = append(queue, p)
			unsent = 0
		}
		// The last response before an outage is always lost. Other responses are lost at random.
		if !isAway && len(queue) > 0 {
			s.requests = append(s.requests, modelRequest{noon + now, queue})
			if random.IntN(10) > 0 && (now > outage || now+30*second <= outage) {
				queue = nil
			}
		}
	}
	if len(queue) > 0 {
		s.requests = append(s.requests, modelRequest{noon + max(outage+length, growthLength-20*minute), queue})
	}
	return s
}

func TestTotalsGrowLikeTheirCounters(t *testing.T) {
	slow.Extra(t)
	for seed := range uint64(seeds(t, 4)) {
		random := rand.New(rand.NewPCG(seed, 51))
		rule := rollup.Rule{Name: "r", Match: "x", Every: seconds(60, 300), Outputs: []rollup.Output{rollup.Total}}
		r := newRig(t, 1+random.IntN(3), rollup.Config{Rules: []rollup.Rule{rule}, MaxDelay: time.Duration(growthMemory) * time.Millisecond}, streamtest.ManualCommit())
		var requests []modelRequest
		for now := -10 * minute; now < growthLength+10*minute; now += 10 * second {
			requests = append(requests, modelRequest{noon + now, []metric.Point{point("clock", float64(now)/1000, 0)}})
		}
		senders := map[string]generatedSender{}
		for i := range 12 {
			senders[fmt.Sprint(i)] = generateSender(random, fmt.Sprint("x,i=", i))
			requests = append(requests, senders[fmt.Sprint(i)].requests...)
		}
		slices.SortStableFunc(requests, func(a, b modelRequest) int { return cmp.Compare(a.received, b.received) })
		for _, request := range requests {
			r.send(request.received, request.points...)
			if random.IntN(20) == 0 {
				r.Commit()
			}
			if random.IntN(200) == 0 {
				r.Crash()
			}
		}
		r.Commit()
		visible := r.visibleGrowth()
		for name, s := range senders {
			for every := range strings.FieldsSeq("1m 5m") {
				if got := visible[fmt.Sprintf(`r:x:total%s{i=%q}`, every, name)]; got > s.growth || (got < s.growth && !s.mayLose) {
					t.Errorf("seed %d: the total%s of sender %s has grown by %v, and its counter by %v", seed, every, name, got, s.growth)
				}
			}
		}
		r.wantDropped(t, "unknown-series", 0)
		r.wantDropped(t, "colliding-sample", 0)
	}
}

// With this many series, a collector writes labels before its flush, and its snapshot in several parts.
func TestManySeriesSurviveARestart(t *testing.T) {
	const series = 10_000
	r := newRig(t, 1, oneRule(rollup.Total))
	scrape := func(at float64) {
		var points []metric.Point
		for i := range series {
			points = append(points, point(fmt.Sprint("x,i=", i), at, float64(i)*1000.1+at))
		}
		r.sendAt(at, points...)
	}
	scrape(10)
	r.Restart()
	scrape(70)
	r.Restart()
	scrape(130)
	r.pass(135, 300)
	if got := r.visibleGrowth()["r:x:total1m{}"]; math.Abs(got-120*series) > 0.01 {
		t.Errorf("the total has grown by %v, want %d", got, 120*series)
	}
}
