package rollup

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// labelsFor returns the labels of a series from pairs of name and value.
func labelsFor(name string, pairs ...any) metric.Labels {
	labels := map[string]string{metric.NameLabel: name}
	for pair := range slices.Chunk(pairs, 2) {
		labels[fmt.Sprint(pair[0])] = fmt.Sprint(pair[1])
	}
	return metric.FromMap(labels)
}

// surveyOf returns the sum of the surveys of the first tasks.
func surveyOf(all []metric.Labels, tasks, partitions int) *rollupinfo.Survey {
	sum := &rollupinfo.Survey{}
	for task := range tasks {
		own := slices.DeleteFunc(slices.Clone(all), func(l metric.Labels) bool { return xxhash.Sum64String(string(l))%uint64(partitions) != uint64(task) })
		v := newSurvey(1)
		for _, labels := range own {
			v.count(labels, 0, 0)
		}
		v.chooseMetrics()
		for _, labels := range own {
			v.examine(labels, &series{})
		}
		sum.Add(v.result(partitions))
	}
	return sum
}

func TestSurveyEstimatesWhatRemains(t *testing.T) {
	var all []metric.Labels
	for i := range 12_000 {
		pod := i % 40
		all = append(all, labelsFor("x", "pod", pod, "instance", 1000+pod, "path", i/40%100, "status", i/4000))
	}
	for _, tasks := range []int{4, 1} {
		s := surveyOf(all, tasks, 4)
		series, remaining := s.Estimate(&s.Metrics[0])
		if math.Abs(float64(remaining)/300-1) > 0.25 || math.Abs(float64(series-12_000)) > float64(200*(4-tasks)) {
			t.Errorf("%d tasks estimate that %d of %d series remain, want about 300 of 12,000", tasks, remaining, series)
		}
	}
}

func TestSurveyIsBounded(t *testing.T) {
	long := strings.Repeat("\x01", 95) // JSON needs six bytes for each
	var all []metric.Labels
	for m := range 30 {
		var labels []any
		for l := range 18 {
			labels = append(labels, fmt.Sprint(long, "-", l), nil)
		}
		for i := range 130 {
			for l := range 18 {
				labels[2*l+1] = i
			}
			all = append(all, labelsFor(fmt.Sprint(m, long, long, long), append(labels, "job", fmt.Sprint(i, long, long), metric.TenantLabel, long+long, "instance", fmt.Sprint(m, long, long))...))
		}
	}
	for i := range 3 * maxSurveyedNames {
		all = slices.Insert(all, len(all)-i%2, labelsFor(fmt.Sprint("unique", i)))
	}
	s := surveyOf(all, 1, 1)
	text, err := json.Marshal(s)
	t.Logf("%d bytes", len(text))
	if err != nil || len(text) > 2<<20 {
		t.Errorf("the survey has %d bytes, which a console refuses: %v", len(text), err)
	}
	var read rollupinfo.Survey
	if err := json.Unmarshal(text, &read); err != nil || !read.IsPlausible() || !read.More || read.Metrics[rollupinfo.SurveyedMetrics-1].Series != 130 {
		t.Errorf("got %.300s: %v", text, err)
	}
	var series int64
	for _, sender := range read.Senders {
		series += sender.Series
	}
	if series != int64(len(all)) {
		t.Errorf("the senders have %d series, want %d", series, len(all))
	}
}

func TestChartOfAnyResult(t *testing.T) {
	var r recent
	window := func(at int64, stale bool) {
		for i := range 2000 {
			labels := labelsFor("x", "i", i)
			r.note(labels.String(), &Sample{Labels: Labels(labels), Time: time.UnixMilli(at), Value: float64(i), Stale: stale})
		}
	}
	find := func(match, want string) {
		t.Helper()
		if found, err := r.find(0, match); err != nil || fmt.Sprint(found.Series) != want {
			t.Errorf("%s: got %v and %v, want %s", match, found, err, want)
		}
	}
	window(1, false)
	find(`x{i="7"}`, `[{x{i="7"} false [{1 7}]}]`)
	find(`x{i="1999"}`, `[]`)
	window(2, false)
	find(`x{i="1999"}`, `[{x{i="1999"} false [{2 1999}]}]`)
	for i := range 40 {
		_, _ = r.find(0, fmt.Sprintf(`x{i=~"1%02d."}`, i))
		window(int64(3+i), false)
	}
	if len(r.series) != firstSeries+maxGranted {
		t.Errorf("it keeps %d series", len(r.series))
	}
	window(100, true)
	if len(r.series)+len(r.names) > 0 {
		t.Error("it keeps series that have ended")
	}
}

func BenchmarkSurvey(b *testing.B) {
	var all []metric.Labels
	for i := range 100_000 {
		all = append(all, labelsFor("http_requests_total", "cluster", "eu-west-1", "instance", fmt.Sprint("10.0.3.", i/500), "job", "shop",
			"pod", fmt.Sprint("shop-7d9f8b6c5-", i/500), "method", i%2, "path", fmt.Sprint("/api/v1/resource", i/10%50), "status", 200+i/2%5))
	}
	for b.Loop() {
		surveyOf(all, 1, 1)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(all)), "ns/series")
}
