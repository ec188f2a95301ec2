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

func init() { slow.CollectLessOften() }

const (
	second = int64(1000)
	minute = 60 * second
	// The samples cover this time, which is long enough for series to be forgotten and for their slots to be used again.
	modelLength = 50 * minute
)

var gaugeOutputs = []rollup.Output{rollup.Sum, rollup.Count, rollup.Min, rollup.Max, rollup.Avg, rollup.Last, rollup.Series}

func seconds(lengths ...time.Duration) []time.Duration {
	for i := range lengths {
		lengths[i] *= time.Second
	}
	return lengths
}

// All results of modelRules must be there, whichever of editedRules is deployed. The others must be right or missing.
var (
	modelRules = []rollup.Rule{
		{Name: "job", Match: `{__name__=~"c|g",job!="2"}`, By: []string{"job"}, Every: seconds(60, 300), Outputs: gaugeOutputs},
		{Name: "growth", Match: `c{job!="2"}`, By: []string{"job"}, Every: seconds(60, 300), Outputs: []rollup.Output{rollup.Increase}},
		{Name: "all", Match: `c{job!="1"}`, By: []string{}, Every: seconds(60), Outputs: []rollup.Output{rollup.Total}},
	}
	editedRules = [][]rollup.Rule{modelRules, {
		{Name: "job", Match: `{__name__=~"c|g"}`, By: []string{"job"}, Every: seconds(10, 60, 300), Outputs: gaugeOutputs},
		{Name: "growth", Match: `c`, By: []string{"job"}, Every: seconds(20, 60, 300, 600), Outputs: []rollup.Output{rollup.Rate, rollup.Increase}},
		{Name: "all", Match: `c{job!="1"}`, By: []string{}, Every: seconds(30, 60), Outputs: []rollup.Output{rollup.Total}},
	}, {
		{Name: "each", Match: `g`, Every: seconds(60), Outputs: []rollup.Output{rollup.Last}},
		{Name: "all", Match: `c{job=~"0|2"}`, Without: []string{"job", "instance"}, Every: seconds(60), Outputs: []rollup.Output{rollup.Total}},
		{Name: "growth", Match: `c`, By: []string{"job"}, Every: seconds(30, 60, 300), Outputs: []rollup.Output{rollup.Increase}},
		{Name: "job", Match: `{__name__=~"c|g"}`, Without: []string{"instance"}, Every: seconds(15, 60, 300, 600), Outputs: gaugeOutputs},
	}}
)

// modelSeries returns the samples of series that appear, restart, fail to be scraped, and vanish with or without a stale marker.
func modelSeries(random *rand.Rand) (all [][]metric.Point) {
	for i := range 40 {
		from, to := int64(0), modelLength
		if i >= 8 { // the first ones stay, one in each shard
			from = random.Int64N(modelLength)
			to = min(modelLength, from+random.Int64N(20*minute))
		}
		var points []metric.Point
		name := fmt.Sprintf("%c,job=%d,instance=%d", "cg"[i%2], i%3, i)
		step := []int64{5, 15, 30}[random.IntN(3)] * second
		value := 1000.0
		for at := from + 500*random.Int64N(10) + 500; at < to; at += step {
			p := point(name, float64(at)/1000, 0)
			value += float64(random.IntN(20))
			if i%2 == 1 || random.IntN(30) == 0 {
				value = float64(random.IntN(100)) / 4
			}
			p.Value = value
			goesStale := i >= 8 && (random.IntN(50) == 0 || (at+step >= to && i%4 < 2))
			if goesStale {
				p.Value = stale
			}
			points = append(points, p)
		}
		all = append(all, points)
	}
	return all
}

type modelRequest struct {
	received int64
	points   []metric.Point
}

// modelRequests spreads the series over shards, which send every two seconds and sometimes repeat a request. After an outage of ten
// minutes they come back at different times and catch up at different speeds.
func modelRequests(random *rand.Rand, series [][]metric.Point) (requests []modelRequest) {
	const shards = 4
	outage := noon + 5*minute + random.Int64N(20*minute)
	for shard := range shards {
		var queue []metric.Point
		for i := shard; i < len(series); i += shards {
			queue = append(queue, series[i]...)
		}
		slices.SortStableFunc(queue, func(a, b metric.Point) int { return cmp.Compare(a.Time, b.Time) })
		back := outage + 10*minute + random.Int64N(5*second)
		most := 30 + random.IntN(300)
		for now := noon + random.Int64N(second); len(queue) > 0; now += 2 * second {
			if now >= outage && now < back {
				now = back
			}
			n := 0
			for n < min(most, len(queue)) && queue[n].Time <= now {
				n++
			}
			if n == 0 {
				continue
			}
			requests = append(requests, modelRequest{now, queue[:n]})
			if random.IntN(20) > 0 {
				queue = queue[n:]
			}
		}
	}
	slices.SortStableFunc(requests, func(a, b modelRequest) int { return cmp.Compare(a.received, b.received) })
	return requests
}

// modelWindow is the definition of the outputs for one series. It shares no code with the rollup.
type modelWindow struct {
	values          []float64
	increase, total float64
	last            []float64
	// isMeasured is set if a sample in the window has a predecessor. isUneven is set if some series' growth covers
	// more or less time than the window's length.
	isMeasured, isUneven bool
}

func (w *modelWindow) add(points []metric.Point, start, end int64) {
	var before, latest *metric.Point
	var covered int64
	for i := range points {
		p := &points[i]
		if p.Time > end {
			break
		}
		latest = p
		if math.IsNaN(p.Value) {
			continue
		}
		growth := 0.0
		if before != nil {
			growth = p.Value - before.Value
			if growth < 0 {
				growth = p.Value
			}
		}
		if before != nil && p.Time > start {
			w.isMeasured = true
			covered += p.Time - before.Time
		}
		w.total += growth
		before = p
		if p.Time > start {
			w.values = append(w.values, p.Value)
			w.increase += growth
		}
	}
	if before != nil && before.Time > start-2*minute && covered != end-start {
		w.isUneven = true
	}
	if latest != nil && latest == before && end-latest.Time < 5*minute {
		w.last = append(w.last, latest.Value)
	}
}

func (w *modelWindow) outputs(seconds float64) map[rollup.Output]float64 {
	sum := func(values []float64) (s float64) {
		for _, v := range values {
			s += v
		}
		return s
	}
	out := map[rollup.Output]float64{}
	if n := float64(len(w.values)); n > 0 {
		out["sum"] = sum(w.values)
		out["count"] = n
		out["min"] = slices.Min(w.values)
		out["max"] = slices.Max(w.values)
		out["avg"] = sum(w.values) / n
	}
	if len(w.last) > 0 {
		out["last"] = sum(w.last)
		out["series"] = float64(len(w.last))
	}
	if len(out) > 0 {
		out["total"] = w.total
	}
	if w.isMeasured {
		out["increase"] = w.increase
		out["rate"] = w.increase / seconds
		if w.isUneven { // any value passes here, and TestSteadyCountersHaveTheTrueRate checks such rates
			out["rate"] = math.NaN()
		}
	}
	return out
}

type modelKey struct {
	series string
	time   int64
}

func modelResults(series [][]metric.Point, rules []rollup.Rule) map[modelKey]float64 {
	groups := map[string]map[rollup.Labels][][]metric.Point{"job": {}, "growth": {}, "all": {}, "each": {}}
	for _, points := range series {
		if len(points) == 0 {
			continue
		}
		join := func(rule string, group rollup.Labels) { groups[rule][group] = append(groups[rule][group], points) }
		labels := rollup.Labels(points[0].Labels)
		join("job", labels.With("instance", ""))
		if labels.Name() == "g" {
			join("each", labels)
		} else {
			join("growth", labels.With("instance", ""))
			if labels.Get("job") != "1" {
				join("all", rollup.NewLabels("c", nil))
			}
		}
	}
	want := map[modelKey]float64{}
	for _, rule := range rules {
		for group, members := range groups[rule.Name] {
			if strings.Contains(rule.Match, `job!="2"`) && group.Get("job") == "2" {
				continue
			}
			for _, every := range rule.Every {
				for end := noon + every.Milliseconds(); end <= noon+modelLength; end += every.Milliseconds() {
					var w modelWindow
					for _, points := range members {
						w.add(points, end-every.Milliseconds(), end)
					}
					for output, value := range w.outputs(every.Seconds()) {
						if slices.Contains(rule.Outputs, output) {
							name := fmt.Sprintf("%s:%s:%s%s", rule.Name, group.Name(), output, strings.Replace(every.String(), "m0s", "m", 1))
							want[modelKey{group.With("__name__", name).String(), end}] = value
						}
					}
				}
			}
		}
	}
	return want
}

// TestEqualsTheDefinition runs the same log live, with crashes and edits of the rules, and as a backlog.
func TestEqualsTheDefinition(t *testing.T) {
	slow.Extra(t)
	for seed := range uint64(seeds(t, 3)) {
		random := rand.New(rand.NewPCG(seed, 38))
		series := modelSeries(random)
		requests := modelRequests(random, series)
		commitEvery := []int{5, 100, len(requests)}[seed%3]
		r := newRig(t, 1+random.IntN(4), rollup.Config{Rules: editedRules[1], MaxDelay: 20 * time.Minute}, streamtest.ManualCommit())
		for _, request := range requests {
			r.send(request.received, request.points...)
			if random.IntN(commitEvery) == 0 {
				r.Commit()
			}
			if random.IntN(150) == 0 && commitEvery < len(requests) {
				r.Crash()
			}
			if random.IntN(200) == 0 && commitEvery < len(requests) {
				r.deploy(editedRules[random.IntN(len(editedRules))]...)
			}
		}
		r.pass(float64(modelLength/second), float64(modelLength/second)+200)
		r.Commit()
		compareWithModel(t, seed, r, modelResults(series, modelRules), modelResults(series, slices.Concat(editedRules...)))
	}
}

func compareWithModel(t *testing.T, seed uint64, r *rig, want, allowed map[modelKey]float64) {
	r.wantDropped(t, "colliding-sample", 0)
	last := map[string]rollup.Sample{}
	compared := 0
	for _, record := range r.Output(results).Read() {
		s, before := record.Value, last[record.Key]
		key := modelKey{record.Key, s.Time.UnixMilli()}
		value, isAllowed := allowed[key]
		_, exists := want[key]
		last[record.Key] = s
		needlessMarker := s.Stale && (before.Stale || before.Time.IsZero())
		switch {
		case !s.Time.After(before.Time) || needlessMarker:
			t.Fatalf("seed %d: %+v follows %+v", seed, s, before)
		case key.time > noon+modelLength:
		case key.time%second != 0: // the start of a total, or the end of a result that was removed
		case s.Stale && exists, !s.Stale && (!isAllowed || math.Abs(s.Value-value) > 1e-9*value):
			t.Fatalf("seed %d: got %+v, want %v (exists: %t)", seed, s, value, exists)
		case exists:
			compared++
		}
	}
	if compared != len(want) || compared < 1000 {
		t.Errorf("seed %d: got %d of %d results", seed, compared, len(want))
	}
	r.wantDropped(t, "late-sample", 0)
	if r.Dropped("r-series", "duplicate") == 0 {
		t.Errorf("seed %d: no sample was repeated", seed)
	}
}

// seeds marks the test as parallel, and returns its number of scenarios.
func seeds(t *testing.T, ifSlow int) int {
	t.Parallel()
	return slow.Rounds(1, ifSlow)
}
