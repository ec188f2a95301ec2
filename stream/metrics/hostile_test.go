package metrics

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"
	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/metrics/v1"
	metricspb "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	"google.golang.org/protobuf/proto"

	"github.com/leatlog/leat/internal/plan/metric"
)

// allocatedBy returns the number of bytes that are allocated while f runs.
func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// The topic gets the labels again whenever the period changes, which it can do with each sample.
func TestRepeatedLabelsCountForTheSizeOfARequest(t *testing.T) {
	series := &writev2.TimeSeries{LabelsRefs: []uint32{1, 2}}
	request := writev2.Request{Symbols: []string{"", "__name__", strings.Repeat("x", 8000)}, Timeseries: []*writev2.TimeSeries{series}}
	for step, want := range map[int64]int{1: http.StatusNoContent, metric.LabelPeriod: http.StatusRequestEntityTooLarge} {
		series.Samples = nil
		for i := range int64(2000) {
			series.Samples = append(series.Samples, &writev2.Sample{Timestamp: 1 + i*step})
		}
		body, _ := request.MarshalVT()
		r, _ := newReceiver(t, Config{MaxRequestBytes: 64 << 10})
		if answer := post(r, writePath, snappy.Encode(nil, body), "Content-Type", v2Type); answer.Code != want {
			t.Errorf("samples that are %d ms apart are answered with %d, want %d", step, answer.Code, want)
		}
	}
}

func TestRefusedHistogramsDoNotCopyTheirName(t *testing.T) {
	points := slices.Repeat([]*metricspb.HistogramDataPoint{{BucketCounts: []uint64{1, 2}}}, 1000)
	body, err := proto.Marshal(&collectorpb.ExportMetricsServiceRequest{ResourceMetrics: []*metricspb.ResourceMetrics{{ScopeMetrics: []*metricspb.ScopeMetrics{{
		Metrics: []*metricspb.Metric{{Name: strings.Repeat("x", 100<<10), Data: &metricspb.Metric_Histogram{Histogram: &metricspb.Histogram{DataPoints: points}}}},
	}}}}})
	must(t, err)
	r, _ := newReceiver(t, Config{})
	var answer *httptest.ResponseRecorder
	allocated := allocatedBy(func() { answer = post(r, otlpPath, body, "Content-Type", protobufType) })
	if allocated > 20<<20 || !strings.Contains(answer.Body.String(), "1000 of 1000") {
		t.Errorf("a request of %d bytes has allocated %d, and is answered with %.100q", len(body), allocated, answer.Body)
	}
}

// stalledBody sends nothing until its context ends.
type stalledBody struct {
	ctx     context.Context
	reading chan<- struct{}
}

func (b stalledBody) Read([]byte) (int, error) {
	b.reading <- struct{}{}
	<-b.ctx.Done()
	return 0, io.ErrUnexpectedEOF
}

// The budget counts only what a sender has sent, so a request that stalls must not hold the large buffers of an earlier one.
func TestStalledRequestsHoldNoLargeBuffers(t *testing.T) {
	const size, stalled = 4 << 20, 16
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // each processor has its own pool
	r, _ := newReceiver(t, Config{})
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // it empties the pools
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	bomb := snappy.Encode(nil, bytes.Repeat([]byte{0xff}, size))
	reading := make(chan struct{})
	before := heap()
	for range stalled {
		post(r, writePath, bomb)
		go r.RemoteWrite().ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, writePath, stalledBody{t.Context(), reading}))
		<-reading
	}
	if held := heap() - before; held > stalled*size/4 {
		t.Errorf("%d requests that have sent nothing hold %d bytes", stalled, held)
	}
}

// One sample whose labels a rollup lacks costs all rules the results of a window. So no sender may be able to cause one.
func TestLabelsAreNotLeftOutByMistake(t *testing.T) {
	t.Run("for a period long after the last one", func(t *testing.T) {
		r, to := newReceiver(t, Config{})
		for _, periods := range []int64{1<<16 - 1, 1 << 16, 1 << 20, 1 << 21} {
			for _, ms := range []int64{1, 1 + periods*metric.LabelPeriod} {
				post(r, writePath, v1(sample("x", ms, 1)))
				if !strings.HasPrefix(to.take(), "x{}") {
					t.Errorf("the sample for %d has no labels", ms)
				}
			}
		}
	})
	t.Run("for another series with the same key", func(t *testing.T) {
		if keyOf(2, 0) == keyOf(3, 0) || keyOf(1<<32, 0) == keyOf(0, 1) { // the hash of labels is easy to invert
			t.Error("a sender can compute two series with the same key")
		}
	})
}

func TestSlowRequestsDoNotAgeTheSeries(t *testing.T) {
	r, _ := newReceiver(t, Config{})
	now := time.Now()
	r.now = func() time.Time { return now }
	must(t, r.Write(t.Context(), sample("x", 1, 1)))
	for range 20 {
		r.series.recall(nil, now.Add(-2*time.Minute))
		r.series.recall(nil, now)
	}
	if r.series.len() != 1 {
		t.Error("the series is forgotten, although no time has passed")
	}
}
