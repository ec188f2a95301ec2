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

// cutOff sends counters that grow by 10 a second. The first one is cut off after second 135, and returns at second 285.
// If buffers is set, it then delivers the samples in between.
func (r *rig) cutOff(buffers bool, series string, others ...string) {
	var queue []metric.Point
	for at := 0.0; at <= 390; at += 15 {
		var points []metric.Point
		isAway := at > 135 && at < 285
		if !isAway || buffers {
			queue = append(queue, point(series, at, 10*at))
		}
		if !isAway {
			points = queue
			queue = nil
		}
		for _, other := range others {
			points = append(points, point(other, at, 10*at))
		}
		r.sendAt(at, points...)
		r.Restart()
	}
}

// For a raw series with a gap, Prometheus 2.42 shows no rate in the gap and the true rate after it. The series itself keeps
// its last value.
func TestSenderThatIsCutOff(t *testing.T) {
	t.Run("and delivers everything", func(t *testing.T) {
		r := newRig(t, 2, oneRule(rollup.Rate, rollup.Increase, rollup.Total, rollup.Last, rollup.Series, rollup.Count, rollup.Max))
		r.cutOff(true, "x")
		r.want(t,
			"r:x:count1m{} 0:1 60:4 120:4 180:1 240:stale 300:4 360:4",
			"r:x:increase1m{} 60:600 120:600 180:150 240:stale 300:600 360:600",
			"r:x:last1m{} 0:0 60:600 120:1200 180:1350 240:1350 300:3000 360:3600",
			"r:x:max1m{} 0:0 60:600 120:1200 180:1350 240:stale 300:3000 360:3600",
			"r:x:rate1m{} 60:10 120:10 180:10 240:stale 300:10 360:10",
			"r:x:series1m{} 0:1 60:1 120:1 180:1 240:1 300:1 360:1",
			"r:x:total1m{} -59:0 0:0 60:600 120:1200 180:1350 300:3000 360:3600")
	})
	t.Run("and loses its samples", func(t *testing.T) {
		config := oneRule(rollup.Rate, rollup.Total)
		config.Rules[0].Every = seconds(60, 360)
		r := newRig(t, 2, config)
		r.cutOff(false, "x")
		r.want(t, "r:x:rate1m{} 60:10 120:10 180:10 240:stale 300:10 360:10", "r:x:rate6m{} 360:10",
			"r:x:total1m{} -59:0 0:0 60:600 120:1200 180:1350 300:3000 360:3600", "r:x:total6m{} -299:0 0:0 360:3600")
	})
	for _, buffers := range []bool{false, true} {
		t.Run(fmt.Sprint("while another continues ", buffers), func(t *testing.T) {
			r := newRig(t, 2, oneRule(rollup.Rate, rollup.Total))
			r.cutOff(buffers, "x,i=far", "x,i=near")
			r.want(t, "r:x:rate1m{} 60:20 120:20 180:12.5 240:10 300:20 360:20",
				"r:x:total1m{} -59:0 0:0 60:1200 120:2400 180:3150 240:3750 300:6000 360:7200")
		})
	}
}

func TestFlatCounterHasARateUntilItEnds(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Rate))
	for at := 5.0; at < 155; at += 15 {
		r.live(point("x", at, 7))
	}
	r.live(point("x", 155, stale))
	r.pass(160, 330)
	r.want(t, "r:x:rate1m{} 60:0 120:0 180:0 240:stale")
}

func TestDeltasWithoutEmptyIntervals(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Rate, rollup.Total))
	for _, at := range []float64{10, 190} {
		p := point("x", at, 60)
		p.Delta = true
		p.Start = p.Time - 10*second
		r.live(p)
		r.pass(at+5, at+175)
	}
	r.want(t, "r:x:rate1m{} 60:1 120:stale 240:1 300:stale", "r:x:total1m{} 0:0 60:60 180:60 240:120")
}

// snapshot makes the rollup save its state and load it again. A change of its limits forces a snapshot.
func (r *rig) snapshot() {
	r.config.MaxDelay = cmp.Or(r.config.MaxDelay, time.Hour) + time.Second
	r.deploy(r.config.Rules...)
	r.send(noon)
	r.Commit()
	r.Restart()
}

// scrapes returns the samples of a counter that grows by 10 a second.
func scrapes(series string, first, last, step float64) (points []metric.Point) {
	for at := first; at <= last; at += step {
		points = append(points, point(series, at, 1e6+10*at))
	}
	return points
}

// deltas returns the deltas of a counter that grows by 10 a second.
func deltas(series string, first, last, step float64) []metric.Point {
	points := scrapes(series, first, last, step)
	for i := range points {
		points[i].Delta = true
		points[i].Start = points[i].Time - int64(step)*second
		points[i].Value = 10 * step
	}
	return points
}

func TestIrregularSeries(t *testing.T) {
	slow.Extra(t)
	type input = [][]metric.Point
	const x, peer = "x_sum,i=a", "x_sum,i=b"
	restarted := []metric.Point{started(point(x, 260, 200), 240), started(point(x, 290, 500), 240)}
	for name, c := range map[string]struct {
		output rollup.Output
		input  input
		want   string
	}{
		"restart after a gap": {rollup.Rate, input{scrapes(x, 0, 60, 30), restarted}, "60:10 120:stale 300:10 360:stale"},
		// Prometheus 2.42 has no rate[1m] at second 120 either.
		"failed scrape":        {rollup.Rate, input{scrapes(x, 0, 75, 15), {point(x, 90, stale)}}, "60:10 120:stale"},
		"unmeasured successor": {rollup.Rate, input{scrapes(x, 0, 75, 15), scrapes(peer, 115, 175, 15)}, "60:10 120:10 180:10 240:stale"},
		"early first value":    {rollup.Rate, input{{started(point(x, 1, 6), -1)}}, "60:0.1 120:stale"},
		"long delta, then idle": {rollup.Rate, input{deltas(x, 5, 5, 3), deltas(x, 125, 125, 120), scrapes(peer, 0, 240, 15)},
			"60:10.5 120:10 180:20 240:10 300:stale"},
		"long delta, then short ones": {rollup.Rate, input{deltas(x, 245, 245, 240), deltas(x, 255, 295, 10)}, "300:10 360:stale"},
		"deltas with the same labels": {rollup.Rate, input{deltas(x, 125, 245, 120), deltas(x, 185, 305, 120)}, "180:10 240:20 300:20 360:20 420:stale"},
		"gap after the first sample":  {rollup.Total, input{scrapes(x, 5, 245, 240)}, "0:0 60:0 300:2400"},
		"gap that ends the total":     {rollup.Total, input{scrapes(x, 5, 20, 15), scrapes(x, 425, 425, 15)}, "0:0 60:150 360:stale 480:4200"},
		"negative peer":               {rollup.Total, input{scrapes(x, 5, 50, 15), {point(peer, 5, -1000), point(peer, 20, -1005)}}, "0:0 60:450 360:stale"},
	} {
		config := oneRule(rollup.Rate, rollup.Total)
		config.Rules[0].Match = "x_sum"
		r := newRig(t, 1, config)
		points := append(slices.Concat(c.input...), scrapes("clock", 0, 510, 5)...)
		slices.SortStableFunc(points, func(a, b metric.Point) int { return cmp.Compare(a.Time, b.Time) })
		r.live(points...)
		want := fmt.Sprintf("r:x_sum:%s1m{} %s", c.output, c.want)
		if got := r.lines(); !slices.Contains(strings.Split(got, "\n"), want) {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
		}
	}
}

func TestRateThatIsAddedPartwayThroughAWindow(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Max))
	r.live(scrapes("x,i=ended", 0, 15, 15)...)
	r.live(scrapes("x,i=running", 15, 30, 15)...)
	r.deploy(oneRule(rollup.Rate).Rules...)
	r.live(scrapes("x,i=running", 45, 150, 15)...)
	r.want(t, "r:x:max1m{} 0:1e+06 0:stale", "r:x:rate1m{} 60:10 120:10")
}

// The first jump is counted until the next sample reveals a second sender.
func TestCollisionIsRetractedFromTheRate(t *testing.T) {
	for _, collides := range []float64{75, 105} {
		r := newRig(t, 1, oneRule(rollup.Rate))
		for at := 0.0; at <= 150; at += 15 {
			r.live(point("x,i=a", at+10, 5), point("x,i=b", at+10, 10*at))
			if at == collides {
				r.live(point("x,i=a", at+13, 1e6))
			}
		}
		r.want(t, "r:x:rate1m{} 60:8.333 120:10")
	}
}

// A steadyJob runs for jobLength seconds. All of its series are known after warmUp.
const warmUp, jobLength = 480, 1320

// steadyJob is a group of counters that each grow by 10 a second. Its times are in seconds after noon.
type steadyJob struct {
	name           string
	counters, step int
	// The job's sender is cut off between leaves and returns. If buffers is set, it then delivers the samples in between.
	leaves, returns int
	// replaced is when a new series takes over from the first one, or 0. If marksEnd is set, the old one gets a stale marker.
	replaced int
	// The first series loses its samples after fades, delivers one more after flickers, and then ends without a marker.
	fades, flickers                                    int
	buffers, marksEnd, isErratic, isDelta, isHistogram bool
}

func generateSteadyJob(random *rand.Rand, name string) steadyJob {
	j := steadyJob{name: name, counters: 1 + random.IntN(4), isHistogram: random.IntN(3) == 0}
	j.step = []int{5, 7, 15, 20, 30, 45, 60, 90, 120}[random.IntN(9)]
	switch random.IntN(5) {
	case 0:
		j.leaves = warmUp + random.IntN(120)
		j.returns = j.leaves + random.IntN(400)
		j.buffers = random.IntN(2) == 0
	case 1:
		j.replaced = warmUp + random.IntN(400)
		j.marksEnd = random.IntN(2) == 0
	case 2: // next to punctual peers, an overdue series looks like one that has ended
		j.counters = 1
		j.isErratic = true
	case 3:
		j.fades = warmUp + random.IntN(120)
		j.flickers = j.fades + random.IntN(280)
	default:
		j.isDelta = random.IntN(2) == 0
	}
	return j
}

// times returns when one of the job's counters is read.
func (j steadyJob) times(random *rand.Rand) (times []float64) {
	step := j.step
	for at := random.IntN(step); at < jobLength+60; at += step {
		jitter := random.Float64() * float64(j.step) / 25
		if j.isErratic {
			jitter = 0
			if random.IntN(3) == 0 {
				step = []int{1, 5, 15, 25, 60, 120, 240}[random.IntN(7)]
			}
		}
		times = append(times, float64(at)+math.Floor(8*jitter)/8)
	}
	return times
}

// schedule adds one counter's samples to the requests of each second. It returns the times of the punctual samples that
// show growth.
func (j steadyJob) schedule(random *rand.Rand, counter int, requests map[int][]metric.Point) (measured []int) {
	series := fmt.Sprintf("x,job=%s,i=%d", j.name, counter)
	awaitsSuccessor := counter == 0 && j.replaced != 0
	times := j.times(random)
	for i, at := range times[1:] {
		arrives := int(math.Ceil(at))
		isAway := arrives > j.leaves && arrives < j.returns
		isLastFlicker := times[i] <= float64(j.flickers) && arrives > j.flickers
		hasFaded := counter == 0 && j.fades != 0 && arrives > j.fades && !isLastFlicker
		switch {
		case hasFaded, isAway && !j.buffers:
			continue
		case isAway:
			arrives = j.returns
		case awaitsSuccessor && arrives > j.replaced:
			if j.marksEnd {
				requests[arrives] = append(requests[arrives], point(series, at, stale))
			}
			series += "new"
			awaitsSuccessor = false
		default:
			measured = append(measured, arrives)
		}
		p := point(series, at, 1e6+10*at)
		if j.isDelta {
			p = started(point(series, at, 10*(at-times[i])), times[i])
			p.Delta = true
		}
		if j.isHistogram {
			p.Histogram = &metric.Histogram{Count: p.Value, Positive: []rollup.Bucket{{Index: int32(counter % 2), Count: p.Value}}}
		}
		requests[arrives] = append(requests[arrives], p)
	}
	return measured
}

func (j steadyJob) isReplacedIn(start, end int) bool {
	return j.replaced != 0 && end > j.replaced && start < j.replaced+3*j.step
}

// lowestRate returns the true rate, less the growth that no sample has shown by the window's end. PromQL misses that too.
func (j steadyJob) lowestRate(start, end int) float64 {
	rate := float64(10 * j.counters)
	switch {
	case j.isReplacedIn(start, end):
		return rate - 10*min(1, 2.1*float64(j.step)/float64(end-start))
	case j.fades != 0 && end > j.fades:
		return rate - 10
	case j.leaves != 0 && end >= j.returns-20 && end <= j.returns+j.step*11/10+1: // only some series are back
		return 10
	case end < j.returns && end >= j.leaves-j.step*11/10+300: // some series have been silent for five minutes, and have ended
		return 0
	}
	return rate
}

// highestRate returns the true rate, plus the one interval by which a series can overlap with its successor.
func (j steadyJob) highestRate(start, end int) float64 {
	rate := float64(10 * j.counters)
	if j.fades != 0 && start > j.flickers+4*j.step { // a gap must not be mistaken for the series' interval
		return rate - 10
	}
	if j.isReplacedIn(start, end) {
		return rate + 10*min(1, float64(j.step)/float64(end-start))
	}
	return rate
}

func TestSteadyCountersHaveTheTrueRate(t *testing.T) {
	slow.Extra(t)
	type window struct {
		job        string
		start, end int
	}
	lengths := map[string]int{"r:x:rate20s": 20, "r:x:rate1m": 60, "r:x:rate4m": 240}
	for seed := range uint64(seeds(t, 3)) {
		random := rand.New(rand.NewPCG(seed, 7))
		jobs := map[string]steadyJob{}
		requests := map[int][]metric.Point{}
		missing := map[window]bool{}
		for i := range 60 {
			j := generateSteadyJob(random, fmt.Sprint(i))
			jobs[j.name] = j
			for counter := range j.counters {
				for _, at := range j.schedule(random, counter, requests) {
					for _, length := range lengths {
						start := (at - 1) / length * length
						missing[window{j.name, start, start + length}] = true
					}
				}
			}
		}
		config := byJob(rollup.Rate)
		config.Rules[0].Every = seconds(20, 60, 240)
		r := newRig(t, 1+random.IntN(3), config, streamtest.ManualCommit())
		for now := range jobLength + 60 {
			r.sendAt(float64(now), append(requests[now], point("clock", float64(now), 0))...)
			switch random.IntN(200) {
			case 0:
				r.snapshot()
			case 1:
				r.Commit()
				r.Restart()
			}
		}
		r.Commit()
		for _, record := range r.Output(results).Read() {
			s := record.Value
			j := jobs[s.Labels.Get("job")]
			end := int((s.Time.UnixMilli() - noon) / second)
			start := end - lengths[s.Labels.Name()]
			mayPause := j.leaves != 0 || j.fades != 0 || j.isErratic || j.isReplacedIn(start, end)
			if start < warmUp || (s.Stale && mayPause) {
				continue
			}
			delete(missing, window{j.name, start, end})
			if s.Histogram != nil {
				for _, b := range s.Histogram.Positive {
					s.Value += b.Count
				}
			}
			isRight := s.Value > j.lowestRate(start, end)-1e-6 && s.Value < j.highestRate(start, end)+1e-6
			if s.Stale || !isRight {
				t.Errorf("seed %d: %s at %d is %v (stale: %t) for %+v", seed, record.Key, end, s.Value, s.Stale, j)
			}
		}
		for w := range missing {
			j := jobs[w.job]
			hasFailed := j.marksEnd && j.isReplacedIn(w.start, w.end)
			mayBeHeld := w.end > jobLength-240
			if w.start >= warmUp && !mayBeHeld && !hasFailed {
				t.Errorf("seed %d: %+v has no rate for %+v", seed, w, j)
			}
		}
	}
}

// The increases are what Prometheus 2.42 returns for increase(x_sum[1m]), with samples that span exactly one minute.
func TestNegativeSums(t *testing.T) {
	for name, c := range map[string]struct {
		values          []float64
		increase, total float64
	}{
		"falling":       {[]float64{-10, -20, -30, -40, -50}, -140, 0},
		"rising":        {[]float64{-50, -40, -30, -20, -10}, 40, 40},
		"crossing zero": {[]float64{5, 8, -2, 1, 4}, 7, 9},
		"dipping":       {[]float64{50, 60, 55, 65, 70}, 80, 80},
		"reset":         {[]float64{-50, -40, 0, -3, -1}, 49, 52},
		"flat":          {[]float64{-5, -5, -5, -5, -5}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			config := oneRule(rollup.Increase, rollup.Total)
			config.Rules[0].Match = "x_sum"
			r := newRig(t, 2, config)
			for i, value := range c.values {
				r.live(point("x_sum", float64(15*i), value))
			}
			r.pass(65, 110)
			r.want(t, fmt.Sprint("r:x_sum:increase1m{} 60:", c.increase), fmt.Sprint("r:x_sum:total1m{} -59:0 0:0 60:", c.total))
		})
	}
}

func TestNegativeDeltas(t *testing.T) {
	for name, want := range map[string]string{"x_sum": "60:5 120:5 180:6", "queue_length": "60:5 120:2 180:6"} {
		config := oneRule(rollup.Total)
		config.Rules[0].Match = name
		r := newRig(t, 1, config)
		for i, value := range []float64{5, -3, 4} {
			p := point(name, float64(30+60*i), value)
			p.Delta = true
			r.live(p)
			r.snapshot()
		}
		r.pass(155, 230)
		if got := r.lines(); !strings.HasSuffix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// PromQL detects a native histogram's resets by its counts alone.
func TestSumOfANativeHistogramMayFall(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Increase, rollup.Total))
	for i, count := range []float64{5, 6, 8, 1} {
		p := point("x", float64(5+15*i), 0)
		p.Histogram = &metric.Histogram{Count: count, Sum: -2 * count, Negative: []rollup.Bucket{{Index: 1, Count: count}}}
		r.live(p)
	}
	r.pass(55, 110)
	var sums []float64
	for _, record := range r.Output(results).Read() {
		sums = append(sums, record.Value.Histogram.Sum)
	}
	if got := fmt.Sprint(sums); got != "[-8 0 -8]" {
		t.Errorf("the increase, the total's start and the total have the sums %s", got)
	}
}
