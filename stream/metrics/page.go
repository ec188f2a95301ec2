package metrics

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

// Page exposes each series' latest result for Prometheus to scrape. Samples carry their windows' timestamps. The zero
// value is an empty page. A Page is safe for concurrent use.
//
// A scrape sees only the latest window, so it misses results when several windows close at once, such as after an
// outage. Prefer [RemoteWrite] if you can. Native histogram buckets are only available in the protobuf scrape format.
type Page struct {
	mu     sync.Mutex
	latest map[rollup.Labels]rollup.Sample
}

// pageHistory is the age at which samples are dropped from a Page. Prometheus wouldn't accept older samples. Expiry
// also cleans up the series of removed rules, which never receive a stale marker.
const pageHistory = 2 * time.Hour

// Follow reads the results that a topology writes to a topic, until ctx ends or an error occurs. It reads all partitions, so every
// process of an app can show all results.
func (p *Page) Follow(ctx context.Context, config stream.Config, results topology.Topic[string, rollup.Sample]) error {
	for r, err := range stream.Read(ctx, config, results, stream.Since(time.Now().Add(-pageHistory))) {
		if err != nil {
			return err
		}
		if r.HasValue() {
			p.set(r.Value)
		}
	}
	return ctx.Err()
}

func (p *Page) set(s rollup.Sample) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.latest == nil {
		p.latest = map[rollup.Labels]rollup.Sample{}
	}
	p.latest[s.Labels] = s
	if s.Stale {
		delete(p.latest, s.Labels)
	}
}

// ServeHTTP implements http.Handler.
func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	promhttp.HandlerFor(prometheus.GathererFunc(p.gather), promhttp.HandlerOpts{}).ServeHTTP(w, r)
}

func (p *Page) gather() (families []*dto.MetricFamily, _ error) {
	p.mu.Lock()
	oldest := time.Now().Add(-pageHistory)
	maps.DeleteFunc(p.latest, func(_ rollup.Labels, s rollup.Sample) bool { return s.Time.Before(oldest) })
	latest := maps.Clone(p.latest)
	p.mu.Unlock()
	type family struct {
		name string
		kind dto.MetricType
	}
	found := map[family]*dto.MetricFamily{}
	for _, labels := range slices.Sorted(maps.Keys(latest)) {
		m, kind := exposed(latest[labels])
		f := family{labels.Name(), kind}
		if found[f] == nil {
			found[f] = &dto.MetricFamily{Name: &f.name, Type: &f.kind}
			families = append(families, found[f])
		}
		found[f].Metric = append(found[f].Metric, m)
	}
	return families, nil
}

// exposed converts a sample to Prometheus's exposition data model.
func exposed(s rollup.Sample) (*dto.Metric, dto.MetricType) {
	m := &dto.Metric{TimestampMs: new(s.Time.UnixMilli())}
	for name, value := range s.Labels.All() {
		if name != metric.NameLabel {
			m.Label = append(m.Label, &dto.LabelPair{Name: &name, Value: &value})
		}
	}
	h := s.Histogram
	if h == nil {
		m.Untyped = &dto.Untyped{Value: &s.Value}
		return m, dto.MetricType_UNTYPED
	}
	m.Histogram = &dto.Histogram{SampleCountFloat: &h.Count, SampleSum: &h.Sum}
	if h.Schema == metric.CustomSchema {
		below := 0.0
		buckets := h.Positive
		for i, bound := range h.Bounds {
			if len(buckets) > 0 && int(buckets[0].Index) == i {
				below, buckets = below+buckets[0].Count, buckets[1:]
			}
			m.Histogram.Bucket = append(m.Histogram.Bucket, &dto.Bucket{UpperBound: &bound, CumulativeCountFloat: new(below)})
		}
		return m, dto.MetricType_HISTOGRAM
	}
	side := func(buckets []rollup.Bucket) ([]*dto.BucketSpan, []float64) {
		out := []*dto.BucketSpan{{Offset: new(int32(0)), Length: new(uint32(0))}} // without a span, an empty histogram wouldn't be recognized as native
		spans, counts := spansOf(buckets)
		for i, span := range spans {
			out = append(out[:i], &dto.BucketSpan{Offset: &span.Offset, Length: &span.Length})
		}
		return out, counts
	}
	m.Histogram.Schema = &h.Schema
	m.Histogram.ZeroThreshold = &h.ZeroThreshold
	m.Histogram.ZeroCountFloat = &h.ZeroCount
	m.Histogram.PositiveSpan, m.Histogram.PositiveCount = side(h.Positive)
	m.Histogram.NegativeSpan, m.Histogram.NegativeCount = side(h.Negative)
	return m, dto.MetricType_HISTOGRAM
}
