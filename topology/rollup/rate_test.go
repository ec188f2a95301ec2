package rollup_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/rollup/metric"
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
			"r:x:rate1m{} 60:10 120:10 180:stale 300:10 360:10",
			"r:x:series1m{} 0:1 60:1 120:1 180:1 240:1 300:1 360:1",
			"r:x:total1m{} -59:0 0:0 60:600 120:1200 180:1350 300:3000 360:3600")
	})
	t.Run("and loses its samples", func(t *testing.T) {
		config := oneRule(rollup.Rate, rollup.Total)
		config.Rules[0].Every = seconds(60, 360)
		r := newRig(t, 2, config)
		r.cutOff(false, "x")
		r.want(t, "r:x:rate1m{} 60:10 120:10 180:stale 300:10 360:10", "r:x:rate6m{} 360:10",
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
	for at := 5.0; at < 140; at += 15 {
		r.live(point("x", at, 7))
	}
	r.live(point("x", 140, stale))
	r.pass(145, 330)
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

// steadyJob is a group of counters that each grow by 10 a second. Its times are in seconds after noon.
type steadyJob struct {
	step    int
	offsets []int
	// The job's sender is cut off between leaves and returns. If buffers is set, it keeps its samples in queue.
	leaves, returns               int
	buffers, isDelta, isHistogram bool
	queue                         []metric.Point
}

// send returns the samples that the job's sender delivers at a time.
func (j *steadyJob) send(name string, now int) (points []metric.Point) {
	isAway := now > j.leaves && now < j.returns
	for i, offset := range j.offsets {
		if now%j.step != offset || (isAway && !j.buffers) {
			continue
		}
		p := point(fmt.Sprintf("x,job=%s,i=%d", name, i), float64(now), float64(1e6+10*now))
		if j.isDelta {
			p.Delta = true
			p.Start = p.Time - int64(j.step)*second
			p.Value = float64(10 * j.step)
		}
		if j.isHistogram {
			p.Histogram = &metric.Histogram{Count: p.Value, ZeroCount: p.Value}
		}
		j.queue = append(j.queue, p)
	}
	if !isAway {
		points = j.queue
		j.queue = nil
	}
	return points
}

func generateSteadyJob(random *rand.Rand) *steadyJob {
	j := &steadyJob{step: []int{5, 10, 20, 30, 60, 120}[random.IntN(6)], isHistogram: random.IntN(3) == 0}
	j.offsets = []int{random.IntN(j.step)}
	if random.IntN(2) == 0 {
		j.leaves = 360 + random.IntN(120)
		j.returns = j.leaves + random.IntN(400)
		j.buffers = random.IntN(2) == 0
		return j
	}
	j.isDelta = random.IntN(3) == 0
	for range random.IntN(4) {
		j.offsets = append(j.offsets, random.IntN(j.step))
	}
	return j
}

func TestSteadyCountersHaveTheTrueRateOrNone(t *testing.T) {
	const warmUp, length = 360, 1300
	for seed := range uint64(seeds(t, 3)) {
		random := rand.New(rand.NewPCG(seed, 7))
		config := byJob(rollup.Rate)
		config.Rules[0].Every = seconds(20, 120)
		r := newRig(t, 1+random.IntN(3), config, streamtest.ManualCommit())
		jobs := map[string]*steadyJob{}
		for i := range 40 {
			jobs[fmt.Sprint(i)] = generateSteadyJob(random)
		}
		for now := range length {
			var points []metric.Point
			for name, j := range jobs {
				points = append(points, j.send(name, now)...)
			}
			r.sendAt(float64(now), points...)
			if random.IntN(50) == 0 {
				r.Commit()
				r.Restart()
			}
		}
		r.Commit()
		latest := map[string]int64{}
		for _, record := range r.Output(results).Read() {
			s := record.Value
			j := jobs[s.Labels.Get("job")]
			at := (s.Time.UnixMilli() - noon) / second
			if at < warmUp || (s.Stale && j.leaves != 0) {
				continue
			}
			if s.Histogram != nil {
				s.Value = s.Histogram.Count
			}
			tolerance := 1e-9
			if j.leaves != 0 {
				tolerance = 0.1
			}
			if want := float64(10 * len(j.offsets)); s.Stale || math.Abs(s.Value-want) > tolerance*want {
				t.Errorf("seed %d: %s at %d is %v (stale: %t), want %v for %+v", seed, record.Key, at, s.Value, s.Stale, want, j)
			}
			if at > length-200 {
				latest[record.Key] = at
			}
		}
		if len(latest) != 2*len(jobs) {
			t.Errorf("seed %d: only %d of %d rates continue to the end", seed, len(latest), 2*len(jobs))
		}
	}
}

// The increases are what Prometheus 2.42 returns for increase(x_sum[1m]), with samples that span exactly one minute.
func TestNegativeSums(t *testing.T) {
	for name, c := range map[string]struct {
		values   []float64
		increase float64
	}{
		"falling":       {[]float64{-10, -20, -30, -40, -50}, -140},
		"rising":        {[]float64{-50, -40, -30, -20, -10}, 40},
		"crossing zero": {[]float64{5, 8, -2, 1, 4}, 7},
		"dipping":       {[]float64{50, 60, 55, 65, 70}, 80},
		"reset":         {[]float64{-50, -40, 0, -3, -1}, 49},
		"flat":          {[]float64{-5, -5, -5, -5, -5}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			config := oneRule(rollup.Increase, rollup.Total)
			config.Rules[0].Match = "x_sum"
			r := newRig(t, 2, config)
			for i, value := range c.values {
				r.live(point("x_sum", float64(15*i), value))
			}
			r.pass(65, 110)
			r.want(t, fmt.Sprint("r:x_sum:increase1m{} 60:", c.increase), fmt.Sprint("r:x_sum:total1m{} -59:0 0:0 60:", max(0, c.increase)))
		})
	}
}

func TestNegativeDeltas(t *testing.T) {
	for name, want := range map[string]string{"x_sum": "60:5 120:5 180:9", "queue_length": "60:5 120:2 180:6"} {
		config := oneRule(rollup.Total)
		config.Rules[0].Match = name
		r := newRig(t, 1, config)
		for i, value := range []float64{5, -3, 4} {
			p := point(name, float64(30+60*i), value)
			p.Delta = true
			r.live(p)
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
