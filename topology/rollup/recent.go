package rollup

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/internal/security/printable"
)

// recent keeps a merger's latest results for the console's charts. It is safe for concurrent use.
//
// A rollup can produce a million series, and their history would take more memory than the rollup itself. So recent
// keeps only the first few hundred series, a few for each further metric name, and any that the console requests. A
// newly requested chart starts at the next window.
type recent struct {
	mu     sync.Mutex
	series map[metric.Labels]*rollupinfo.ResultSeries
	// names has the number of series with each name.
	names map[string]int
	// wishes lists recent console queries that found too few series. granted lists the series that are kept because of
	// them, oldest first.
	wishes  []wish
	granted []metric.Labels
}

// wish is a time-limited request to keep more series that match a selector.
type wish struct {
	match    string
	selector metric.Selector
	series   int
	until    int64
}

const (
	// The first firstSeries series are all kept. After that, and up to twice that total, seriesPerName series are kept
	// per metric name.
	firstSeries, seriesPerName = 400, 3
	maxWishes, maxGranted      = 8, 200
	// wishLifetime is how long a wish lasts. A series is picked up only at its next result, so this allows for daily
	// windows.
	wishLifetime = 25 * time.Hour
)

// note records a result. text is its formatted labels.
func (r *recent) note(text string, s *Sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	labels := metric.Labels(s.Labels)
	point := rollupinfo.ResultPoint{Time: s.Time.UnixMilli(), Value: s.Value}
	if s.Stale {
		r.forget(labels)
		return
	}
	kept := r.series[labels]
	if kept == nil {
		if !r.admits(labels, point.Time) {
			return
		}
		if r.series == nil {
			r.series = map[metric.Labels]*rollupinfo.ResultSeries{}
			r.names = map[string]int{}
		}
		kept = &rollupinfo.ResultSeries{Labels: printable.Shorten(text, 2000)}
		r.series[labels] = kept
		r.names[labels.Name()]++
	}
	kept.Histogram = s.Histogram != nil
	if kept.Histogram {
		point.Value = s.Histogram.Count
	}
	if metric.IsFinite(point.Value) {
		kept.Points = append(slices.Delete(kept.Points, 0, max(0, len(kept.Points)+1-rollupinfo.ShownPoints)), point)
	}
}

// admits reports whether a new series should be kept.
func (r *recent) admits(labels metric.Labels, time int64) bool {
	if len(r.series) < firstSeries || (len(r.series) < 2*firstSeries && r.names[labels.Name()] < seriesPerName) {
		return true
	}
	r.wishes = slices.DeleteFunc(r.wishes, func(w wish) bool { return w.series <= 0 || w.until < time })
	i := slices.IndexFunc(r.wishes, func(w wish) bool { return w.selector.Matches(labels) })
	if i < 0 {
		return false
	}
	r.wishes[i].series--
	r.granted = append(r.granted, labels)
	if len(r.granted) > maxGranted {
		r.forget(r.granted[0])
		r.granted = slices.Delete(r.granted, 0, 1)
	}
	return true
}

func (r *recent) forget(labels metric.Labels) {
	if r.series[labels] == nil {
		return
	}
	delete(r.series, labels)
	r.names[labels.Name()]--
	if r.names[labels.Name()] == 0 {
		delete(r.names, labels.Name())
	}
}

// find implements rollupinfo.Figures.Results.
func (r *recent) find(now int64, match string) (*rollupinfo.Results, error) {
	var selector metric.Selector
	if strings.TrimSpace(match) != "" {
		var err error
		if selector, err = metric.ParseSelector(match); err != nil {
			return nil, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var all, first rollupinfo.Results
	for name := range maps.Keys(r.names) {
		if len(name) <= rollupinfo.MaxMetricName {
			all.Names = append(all.Names, name)
		}
	}
	for labels, s := range r.series {
		if selector.Matches(labels) {
			all.Series = append(all.Series, *s)
		}
	}
	first.Add(&all)
	for i := range first.Series {
		first.Series[i].Points = slices.Clone(first.Series[i].Points)
	}
	if !first.More { // ask for enough series to fill the list, plus one to tell whether there are more
		r.wishes = slices.DeleteFunc(r.wishes, func(w wish) bool { return w.match == match })
		r.wishes = append(r.wishes[max(0, len(r.wishes)+1-maxWishes):], wish{match, selector, rollupinfo.ShownResults + 1 - len(first.Series), now + wishLifetime.Milliseconds()})
	}
	return &first, nil
}
