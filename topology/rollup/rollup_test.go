package rollup_test

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

// oneRule returns a configuration that puts all series of x into one group, with windows of a minute.
func oneRule(outputs ...rollup.Output) rollup.Config {
	return rollup.Config{Rules: []rollup.Rule{{Name: "r", Match: "x", By: []string{}, Every: []time.Duration{time.Minute}, Outputs: outputs}}}
}

func TestCounters(t *testing.T) {
	for name, c := range map[string]struct {
		points []metric.Point
		want   string
	}{
		"the first value is no increase": {[]metric.Point{point("x", 10, 5000), point("x", 70, 5003)}, "120:3"},
		"unless the counter is new":      {[]metric.Point{started(point("x", 10, 7), 1), started(point("x", 70, 9), 1)}, "60:7 120:2"},
		"reset":                          {[]metric.Point{point("x", 10, 100), point("x", 60, 110), point("x", 70, 4)}, "60:10 120:4"},
		"reset that only the start shows": {
			[]metric.Point{point("x", 10, 3), point("x", 30, stale), started(point("x", 70, 8), 20)}, "120:8"},
		"failed scrape": {[]metric.Point{point("x", 10, 100), point("x", 30, stale), point("x", 70, 105)}, "120:5"},
		"NaN and infinity": {
			[]metric.Point{point("x", 10, 1), point("x", 20, math.NaN()), point("x", 30, 2), point("x", 40, math.Inf(1)), point("x", 65, 50), point("x", 70, 53)}, "60:1 120:3"},
		"overflow":                  {[]metric.Point{point("x", 10, 1), point("x", 20, 1.7e308), point("x", 30, 1.6e308), point("x", 40, 1), point("x", 70, 2)}, "60:0 120:1"},
		"an old sample is no reset": {[]metric.Point{point("x", 10, 1), point("x", 50, 9), point("x", 30, 5), point("x", 70, 10)}, "60:8 120:1"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 2, oneRule(rollup.Increase))
			r.live(c.points...)
			r.live(point("x", 125, stale))
			r.pass(125, 190)
			r.want(t, "r:x:increase1m{} "+c.want)
		})
	}
}

func TestTotalGrowsAgainAfterAnAbsurdValue(t *testing.T) {
	const underflow = 1 << 64
	t.Run("counter", func(t *testing.T) {
		r := newRig(t, 1, oneRule(rollup.Total))
		r.live(point("x", 2, 0), point("x", 6, 0), point("x", 10, 0), point("x", 20, underflow), point("x", 30, 0), point("x", 70, 3), point("x", 125, 7), point("x", 130, stale))
		r.pass(135, 220)
		r.want(t, "r:x:total1m{} 0:0 60:1.8446744073709552e+19 120:3 180:7")
	})
	t.Run("sum of a histogram", func(t *testing.T) {
		r := newRig(t, 1, oneRule(rollup.Total))
		for i, sum := range []float64{underflow, 3, 4} {
			p := point("x", float64(10+60*i), 0)
			p.Delta = true
			p.Histogram = &metric.Histogram{Count: 1, ZeroCount: 1, Sum: sum}
			r.live(p)
		}
		r.live(point("x", 135, stale))
		r.pass(140, 220)
		if all := r.Output(results).Read(); len(all) != 4 || all[3].Value.Histogram.Sum != 7 {
			t.Errorf("the last of these must have the sum 7: %+v", all)
		}
	})
}

func TestFromZeroSparesTheFirstMinutes(t *testing.T) {
	config := oneRule(rollup.Total)
	config.Rules[0].FromZero = true
	config.Rules[0].Every = []time.Duration{5 * time.Minute}
	r := newEmptyRig(t, 1, config)
	r.live(point("x,i=old", 10, 5000))
	r.pass(15, 400)
	r.live(point("x,i=new", 400, 2))
	r.pass(405, 650)
	r.want(t, "r:x:total5m{} 0:0 300:0 600:2")
}

func TestFromZeroSparesOldCounters(t *testing.T) {
	config := oneRule(rollup.Increase)
	config.Rules[0].FromZero = true
	config.Rules[0].Every = []time.Duration{30 * time.Minute}
	t.Run("after a long outage of the sender", func(t *testing.T) {
		r := newEmptyRig(t, 1, config)
		r.live(point("x,i=1", -1, 5000), point("x,i=2", 0, 5000))
		r.live(point("x,i=1", 1500, 5000), point("x,i=2", 1501, 2)) // the second one has restarted
		r.pass(1505, 1850)
		r.want(t, "r:x:increase30m{} 1800:2")
	})
	t.Run("whose labels come late because the oldest records are deleted", func(t *testing.T) {
		r := newEmptyRig(t, 1, config)
		r.Input(samples).SendNull("", time.UnixMilli(noon)) // so that the first batch is not at the offset 0
		id := xxhash.Sum64String(string(point("x", 0, 0).Labels))
		for at := int64(-500); at < 0; at += 20 {
			r.periods[id] = metric.PeriodOf(id, noon+at*second)
			r.live(point("x", float64(at), 5000))
		}
		clear(r.periods)
		r.live(point("x", 1, 5000), point("x", 20, 5002))
		r.pass(25, 1850)
		r.want(t, "r:x:increase30m{} 1800:2")
	})
}

func TestDeltasCountOnceInAnyOrder(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Increase))
	for i, seconds := range []float64{10, 30, 20, 30, 20, 10, 70} {
		p := point("x", seconds, seconds)
		p.Delta = true
		r.send(noon+70*second+int64(i), p)
		r.Restart()
	}
	r.pass(75, 110)
	r.want(t, "r:x:increase1m{} 60:60")
	r.wantDropped(t, "duplicate", 3)
}

// Version 0.2 gave deltas no ID. It can have received either attempt of a request.
func TestDeltaWithoutAnIDCountsOnce(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Sum, rollup.Last))
	for _, delta := range []struct{ seconds, id int64 }{{10, 0}, {10, 5}, {20, 5}, {20, 0}, {20, 7}} {
		p := point("x", float64(delta.seconds), float64(1+delta.id))
		p.Delta = true
		p.ID = delta.id
		r.send(noon+20*second, p)
		r.Restart()
	}
	r.pass(25, 110)
	r.want(t, "r:x:last1m{} 60:8", "r:x:sum1m{} 60:15")
	r.wantDropped(t, "duplicate", 2)
}

func TestHistogramDeltasInOneMillisecondAddUp(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Increase))
	for _, id := range []int64{2, 1, 2, 3} {
		p := point("x", 10, 0)
		p.Delta = true
		p.ID = id
		p.Histogram = &metric.Histogram{Count: 1, Sum: 2, Positive: []metric.Bucket{{Index: 1, Count: 1}}}
		r.live(p)
	}
	r.pass(15, 110)
	r.want(t, "r:x:increase1m{} 60:(schema 0, [{1 3}])")
}

func TestOtherValueInTheSameMillisecondIsNoDuplicate(t *testing.T) {
	histogram := func(sum float64) metric.Point {
		p := point("x", 40, 0)
		p.Histogram = &metric.Histogram{Count: 1, ZeroCount: 1, Sum: sum}
		return p
	}
	r := newRig(t, 1, oneRule(rollup.Count))
	for _, pair := range [][]metric.Point{
		{point("x", 10, 1), point("x", 10, 2)}, {point("x", 20, 1), point("x", 20, stale)}, {point("x", 30, stale), point("x", 30, 1)}, {histogram(1), histogram(2)},
	} {
		r.live(pair[0], pair[1], pair[0])
	}
	r.wantDropped(t, "colliding-sample", 4)
	r.wantDropped(t, "duplicate", 4)
}

func TestDeltasBeyondTheMemoryAreTooOld(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Increase))
	var points []metric.Point
	for i := range int64(2000) {
		p := point("x", 1, 1)
		p.Time += i
		p.Delta = true
		points = append(points, p)
	}
	r.send(noon+3*second, points...)
	r.send(noon+4*second, points...)
	r.pass(5, 150)
	r.want(t, "r:x:increase1m{} 60:2000 120:stale")
	r.wantDropped(t, "too-old-sample", 2000-1024)
}

func TestReplicasCountOnce(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Count, rollup.Increase, rollup.Series))
	for at := 1.0; at < 280; at += 10 {
		a, b := point("x", at, at), point("x", at+4, at+4)
		a.Replica = 1
		b.Replica = 2
		if at == 41 {
			b.Value = stale // only the scrape of b fails
		}
		if at < 90 || at > 150 {
			r.live(a)
		}
		if at < 200 {
			r.live(b)
		}
	}
	// The counter grows by one each second. The windows differ by the offsets between the replicas.
	r.want(t, "r:x:count1m{} 60:6 120:6 180:6 240:5", "r:x:increase1m{} 60:50 120:64 180:60 240:56", "r:x:series1m{} 60:1 120:1 180:1 240:1")
}

func TestOvertakenSampleIsNotTakenForARepeatedOne(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Count))
	for _, at := range []float64{10, 20, 10, 20, 40, 30, 20, 40} {
		r.send(noon+40*second, point("x", at, 1))
	}
	r.wantDropped(t, "unordered-sample", 1)
	r.wantDropped(t, "duplicate", 4)
}

func TestClockThatIsSetBackIsNotTakenForRetries(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Count))
	for at := int64(600); at < 900; at += 10 {
		r.send(noon+at*second, point("x", float64(at-600*min(1, at/700)), 1))
	}
	r.wantDropped(t, "duplicate", 6)
	r.wantDropped(t, "unordered-sample", 14)
}

func TestReplicasWithALongIntervalCountOnce(t *testing.T) {
	config := oneRule(rollup.Count)
	config.Silence = 5 * time.Minute
	config.Rules[0].Every = []time.Duration{10 * time.Minute}
	r := newRig(t, 1, config)
	for i := range 14 {
		p := point("x", float64(1+60*i), 1)
		p.Replica = uint32(1 + i%2)
		r.live(p)
	}
	r.pass(800, 850)
	r.want(t, "r:x:count10m{} 600:5")
}

// Each replica then seems to be overdue whenever the other one has a sample.
func TestReplicasCountOnceAfterTheirIntervalHasGrown(t *testing.T) {
	config := oneRule(rollup.Count)
	config.Rules[0].Every = []time.Duration{10 * time.Minute}
	r := newRig(t, 1, config)
	scrape := func(at, offset float64) {
		a, b := point("x", at, 1), point("x", at+offset, 1)
		a.Replica = 1
		b.Replica = 2
		r.live(a, b)
	}
	for at := 541.0; at < 600; at += 15 {
		scrape(at, 5)
	}
	for at := 601.0; at < 1950; at += 60 {
		scrape(at, 30)
	}
	r.want(t, "r:x:count10m{} 600:4 1200:11 1800:10")
}

// With a longer wait, the collector would forget the series in between, and then lack its labels.
func TestReplicaTakesOverWithinFiveMinutes(t *testing.T) {
	config := oneRule(rollup.Count)
	config.Silence = time.Hour
	config.Rules[0].Every = []time.Duration{10 * time.Minute}
	r := newRig(t, 1, config)
	for i := range 14 {
		p := point("x", float64(1+60*i), 1)
		p.Replica = uint32(1 + min(i, 1))
		r.live(p)
	}
	r.want(t, "r:x:count10m{} 600:6")
}

func TestNeedsTransactions(t *testing.T) {
	top := topology.New()
	rollup.Aggregate(top.From(samples), "r", oneRule(rollup.Sum)).To(results)
	built, err := top.Build()
	if err == nil {
		_, err = stream.New(built, stream.Config{AppID: "a", Bootstrap: []string{"localhost:1"}, StateDir: t.TempDir(), Guarantee: stream.AtLeastOnce})
	}
	if err == nil || !strings.Contains(err.Error(), "needs transactions") {
		t.Errorf("got %v", err)
	}
}

func TestSampleFromTheFutureClosesNothing(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Count))
	r.send(noon, point("x,i=fast", 500, 1))
	r.pass(5, 50)
	r.live(point("x,i=new", 55, 1), point("x,i=new", 61, 1))
	r.pass(65, 100)
	r.want(t, "r:x:count1m{} 60:1")
}

func TestReceiverWithAWrongClock(t *testing.T) {
	t.Run("that is corrected", func(t *testing.T) {
		r := newRig(t, 1, oneRule(rollup.Count))
		r.pass(5, 10)
		r.send(noon+50*minute, point("x", 10, 1), point("x", 11, stale))
		r.pass(15, 100)
		r.Restart()
		r.pass(105, 260)
		r.want(t, "r:x:count1m{} 60:1 120:stale")
	})
	t.Run("by years closes no windows", func(t *testing.T) {
		const years = 70 * 365 * 24 * 3600
		r := newRig(t, 1, oneRule(rollup.Count))
		sealed.Open(r.Driver).Cluster().Present = noon + 60*minute // as in an app, which has a real clock
		r.live(point("x", 10, 1))
		r.live(point("clock", years, 0))
		r.pass(15, 50)
		r.live(point("x", 55, 1), point("x", 56, stale))
		r.pass(60, 260)
		r.want(t, "r:x:count1m{} 60:2 120:stale")
	})
	for name, skews := range map[string][]int64{"behind": {0, -3 * minute, -5 * second}, "ahead": {0, 50 * minute}} {
		t.Run("that is "+name+" does not make the silence pass sooner", func(t *testing.T) {
			r := newRig(t, 1, oneRule(rollup.Count))
			for at := int64(600); at < 710; at++ {
				for _, skew := range skews {
					r.send(noon+at*second+skew, point("clock", float64(at), 0))
				}
				if at == 600 {
					r.sendAt(600, point("x", 1, 1))
				}
			}
			r.sendAt(710, point("x", 2, 1))
			r.pass(715, 1000)
			r.want(t, "r:x:count1m{} 60:2 120:stale")
		})
	}
}

func TestSamplesBehindOneFromTheFutureAreReported(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Count))
	for range 2 { // the clock of the sender is ahead, and it repeats its request
		r.send(noon, point("x", 500, 1), point("x", 510, 1))
	}
	r.live(point("x", 10, 1), point("x", 20, 1)) // its clock is corrected
	r.wantDropped(t, "duplicate", 2)
	r.wantDropped(t, "unordered-sample", 2)
}

func TestWindowsWithUnknownSeriesHaveNoResults(t *testing.T) {
	r := newRig(t, 2, oneRule(rollup.Sum))
	id := xxhash.Sum64String(string(point("x,i=1", 0, 0).Labels))
	r.periods[id] = metric.PeriodOf(id, noon+10*second) // its labels were in a record that is deleted
	r.live(point("x,i=1", 10, 1), point("x,i=2", 11, 2), point("x,i=3", 12, 4))
	clear(r.periods)
	r.live(point("x,i=1", 70, 1), point("x,i=2", 71, 2), point("x,i=3", 72, 4))
	r.pass(75, 230)
	r.want(t, "r:x:sum1m{} 120:7 180:stale")
	r.wantDropped(t, "unknown-series", 1)
}

func TestHistograms(t *testing.T) {
	histogram := func(series string, seconds float64, schema int32, buckets ...rollup.Bucket) metric.Point {
		p := point(series, seconds, 0)
		p.Histogram = &metric.Histogram{Schema: schema, Positive: buckets}
		for _, b := range buckets {
			p.Histogram.Count += b.Count
		}
		return p
	}
	type b = rollup.Bucket
	config := oneRule(rollup.Increase, rollup.Total, rollup.Sum)
	config.Rules[0].Quantiles = []float64{0.5}
	r := newRig(t, 2, config)
	r.live(histogram("x,i=1", 10, 1, b{Index: 1, Count: 100}), histogram("x,i=2", 11, 0, b{Index: 1, Count: 100}),
		histogram("x,i=1", 20, 1, b{Index: 1, Count: 101}, b{Index: 4, Count: 3}))
	r.Restart()
	r.live(histogram("x,i=1", 70, 0, b{Index: 1, Count: 102}, b{Index: 2, Count: 3}), // a lower resolution
		histogram("x,i=2", 71, 0, b{Index: 3, Count: 200}), // a reset, although the count has grown
		point("x,i=1", 125, stale), point("x,i=2", 125, stale))
	r.pass(125, 170)
	r.want(t, "r:x:increase1m{} 60:(schema 1, [{1 1} {4 3}]) 120:(schema 0, [{1 1} {3 200}])",
		`r:x:quantile1m{quantile="0.5"} 60:3.175 120:5.647`,
		"r:x:total1m{} 0:(schema 1, []) 60:(schema 1, [{1 1} {4 3}]) 120:(schema 0, [{1 2} {2 3} {3 200}])")
}

func TestTotalRegainsItsResolution(t *testing.T) {
	config := oneRule(rollup.Total)
	config.Rules[0].Every = []time.Duration{time.Minute, 10 * time.Minute}
	r := newRig(t, 1, config)
	for i := range 42 {
		p := point("x", float64(30+60*i), 0)
		p.Delta = true
		p.Histogram = &metric.Histogram{Schema: int32(min(i, 1)), Count: 1, Positive: []rollup.Bucket{{Index: 1, Count: 1}}}
		r.live(p)
		if i%5 == 0 {
			r.Restart()
		}
	}
	r.pass(2500, 2520)
	// The reset follows a result of each length, so none of them misses an observation.
	got := r.lines()
	for _, want := range []string{
		"600:(schema 0, [{1 10}]) 1200:(schema 0, [{1 20}]) 1800:(schema 1, [{1 10}]) 2400:(schema 1, [{1 20}])",
		"1200:(schema 0, [{1 20}]) 1260:(schema 1, [{1 1}])",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the results lack %s:\n%s", want, got)
		}
	}
}

func TestClassicHistogramsKeepTheirBuckets(t *testing.T) {
	r := newRig(t, 2, oneRule(rollup.Increase))
	for _, at := range []float64{10, 20} {
		r.live(point("x,i=1,le=1", at, at), point("x,i=2,le=1.0", at, 2*at), point("x,i=1,le=+Inf", at, 5*at))
	}
	r.pass(25, 170)
	r.want(t, `r:x:increase1m{le="+Inf"} 60:50 120:stale`, `r:x:increase1m{le="1.0"} 60:30 120:stale`)
}

func TestQuantilesOfGauges(t *testing.T) {
	config := oneRule()
	config.Rules[0].Quantiles = []float64{0.9}
	config.Rules[0].Every = []time.Duration{10 * time.Second, 2 * time.Minute}
	r := newRig(t, 3, config)
	for i := 1.0; i <= 100; i++ {
		r.live(point(fmt.Sprint("x,i=", int(i)%7), i, i))
		if i == 55 {
			r.Restart()
		}
	}
	r.pass(105, 260)
	for _, record := range r.Output(results).Read() {
		if record.Key == `r:x:quantile2m{quantile="0.9"}` && math.Abs(record.Value.Value-90) <= 0.9 {
			return
		}
	}
	t.Error("no result is within 1% of 90")
}

func TestSelectors(t *testing.T) {
	for selector, want := range map[string]string{
		`x`: "1 2 3", `x{a="p"}`: "1", `x{a!="p",}`: "2 3", `{a=~'p|q'}`: "1 4", "{ __name__ = `x` , a !~ \"p.*\" }": "3", `x{a=""}`: "3", `x{"a"="p,\"}"}`: "",
		`{"x"}`: "1 2 3", `{a="p", 'x' }`: "1", `{"y", "a"="q"}`: "4",
	} {
		config := oneRule(rollup.Max)
		config.Rules[0].Match = selector
		config.Rules[0].By = []string{"i"}
		r := newRig(t, 1, config)
		r.live(point("x,a=p,i=1", 1, 1), point("x,a=pp,i=2", 2, 2), point("x,i=3", 3, 3), point("y,a=q,i=4", 4, 4))
		r.pass(5, 150)
		var got []string
		for line := range strings.Lines(r.lines()) {
			got = append(got, strings.Split(line, `"`)[1])
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s selects %v, want %s", selector, got, want)
		}
	}
}

func TestBuildReportsMistakes(t *testing.T) {
	top := topology.New()
	rollup.Aggregate(top.From(samples), "r", rollup.Config{Rules: []rollup.Rule{{Name: "a-b", Match: `x{a=b}`, Every: []time.Duration{0}}}}).To(results)
	_, err := top.Build()
	for _, want := range []string{"\trollup_test.go:", "Rules[0].Name", "Rules[0].Match", "Rules[0].Every", "Rules[0].Outputs"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error lacks %s: %v", want, err)
		}
	}
}

func TestSampleAsJSON(t *testing.T) {
	const head = `{"labels":{"__name__":"x","a":"b"},"time":"2026-01-31T12:00:00Z",`
	for _, text := range []string{head + `"value":0}`, head + `"value":"-Inf"}`, head + `"stale":true}`, head + `"histogram":{"schema":1,"count":0,"sum":0}}`} {
		var s rollup.Sample
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			t.Fatal(err)
		}
		if again, err := json.Marshal(s); string(again) != text {
			t.Errorf("%s becomes %s, %v", text, again, err)
		}
	}
}

func TestBoundsKeepTheirSpelling(t *testing.T) {
	r := newRig(t, 2, oneRule(rollup.Total))
	for at := 10.0; at < 300; at += 20 {
		if at < 150 {
			r.live(point("x,i=old,le=1", at, at))
		} else if at < 170 {
			r.live(point("x,i=old,le=1", at, stale))
			r.Restart()
		}
		if at > 100 {
			r.live(point("x,i=new,le=1.0", at, at))
		}
	}
	r.want(t, `r:x:total1m{le="1"} 0:0 60:40 120:100 180:180 240:stale`, `r:x:total1m{le="1.0"} 180:180 240:240`)
}

func TestNamesAndRelabeling(t *testing.T) {
	config := oneRule(rollup.Last)
	rule := &config.Rules[0]
	rule.Match = `{__name__=~"x|y"}`
	rule.By = []string{"app", "shard"}
	rule.As = "{metric}"
	rule.RelabelInput = []rollup.Relabel{
		{Action: "drop", SourceLabels: []string{"pod", "env"}, Regex: ".*;test"},
		{SourceLabels: []string{"pod"}, Regex: "(?P<app>.+)-[0-9]+", TargetLabel: "app", Replacement: new("${app}")},
		{Action: "lowercase", SourceLabels: []string{"app"}, TargetLabel: "app"},
		{Action: "hashmod", SourceLabels: []string{"app"}, TargetLabel: "shard", Modulus: 1000},
		{Action: "labeldrop", Regex: "__t.*"},
	}
	rule.RelabelResults = []rollup.Relabel{
		{Action: "labelmap", Regex: "app", Replacement: new("service")},
		{TargetLabel: "app", Replacement: new("")},
		{Action: "dropequal", SourceLabels: []string{"service"}, TargetLabel: "__name__"},
	}
	r := newRig(t, 2, config)
	r.live(point("x,pod=baz-1", 1, 1), point("x,pod=BAZ-2", 2, 2), point("x,pod=baz-3,env=test", 3, 4), point("x,pod=baz-1,__tenant__=a", 4, 8), point("y,pod=y-1", 5, 16))
	r.pass(10, 170)
	// Prometheus has the hash 976 for "baz".
	r.want(t, `x{__tenant__="a",service="baz",shard="976"} 60:8 120:8`, `x{service="baz",shard="976"} 60:3 120:3`)
}

func TestResultsMustHaveDifferentNames(t *testing.T) {
	for want, change := range map[string]func(*rollup.Config){
		"add {output}":   func(c *rollup.Config) { c.Rules[0].Outputs = []rollup.Output{rollup.Min, rollup.Max} },
		"add {interval}": func(c *rollup.Config) { c.Rules[0].Every = []time.Duration{time.Minute, time.Hour} },
		"add {metric}": func(c *rollup.Config) {
			c.Rules[0].Match = `{job="a"}`
			c.Rules[0].As = "all"
		},
		"unknown placeholder": func(c *rollup.Config) { c.Rules[0].As = "{name}" },
		"would be the same series": func(c *rollup.Config) {
			c.Rules[0].RelabelResults = []rollup.Relabel{{Action: "labeldrop", Regex: "pod"}}
		},
		"no target label": func(c *rollup.Config) { c.Rules[0].RelabelInput = []rollup.Relabel{{}} },
		"rule r has results with the name x": func(c *rollup.Config) {
			c.Rules = append(c.Rules, c.Rules[0])
			c.Rules[1].Name = "second"
			c.Rules[1].Match = `x{job="a"}`
		},
		"<nil>": func(c *rollup.Config) { // valid, because the label tells their results apart
			c.Rules[0].Match = `x{job="a"}`
			c.Rules[0].By = []string{"job"}
			c.Rules = append(c.Rules, c.Rules[0])
			c.Rules[1].Name = "second"
			c.Rules[1].Match = `x{job!="a"}`
		},
	} {
		config := oneRule(rollup.Total)
		config.Rules[0].As = "{metric}"
		change(&config)
		if !strings.Contains(fmt.Sprint(config.Validate()), want) {
			t.Errorf("the mistakes lack %q: %v", want, config.Validate())
		}
	}
}

func TestOverlappingRulesDoNotMixTheirResults(t *testing.T) {
	rule := rollup.Rule{Name: "all", Match: `{__name__=~"x|y"}`, Without: []string{"pod"}, Every: seconds(120), Outputs: []rollup.Output{rollup.Total}, As: "{metric}"}
	part := rule
	part.Name = "part"
	part.Match = `x{pod="eu"}`
	part.Every = seconds(60)
	r := newRig(t, 2, rollup.Config{Rules: []rollup.Rule{rule, part}})
	r.scrape(10, 280, "x,pod=eu", "x,pod=us")
	r.want(t, "x{} 0:0 60:50 120:110 180:170 240:230")
}
