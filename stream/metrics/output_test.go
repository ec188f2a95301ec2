package metrics

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

func TestAnswersOfTheServer(t *testing.T) {
	answers := make(chan func(http.ResponseWriter), 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { (<-answers)(w) }))
	defer server.Close()
	target, position := RemoteWrite(strings.Replace(server.URL, "//", "//user:secret@", 1)), int64(0)
	for i, c := range []struct {
		records, status int
		text, want      string
	}{
		{2, 400, "out of order sample", "rejected"}, // so that the app halves it
		{1, 400, "out of order sample", "stored"},   // it may have been sent before a crash
		{1, 400, "out of bounds", "rejected"},
		{maxRepeated, 204, "", "stored"},
		{1, 400, "out of order sample", "rejected"}, // it cannot have been sent before
		{1, 503, "", "failed"},
		{1, 400, "out of order sample", "stored"},
		{1, 500, "native histograms are disabled", "rejected"},
		{1, 500, "too old sample", "rejected"},
		{1, 500, "no space left on device", "failed"},
		{1, 401, "", "failed"},
		{1, 429, "", "failed"},
		{1, 302, "", "failed"},
	} {
		answers <- func(w http.ResponseWriter) {
			w.Header().Set("Location", "/login")
			http.Error(w, c.text, c.status)
		}
		b := sink.Batch[string, rollup.Sample]{From: position, To: position + int64(c.records), Records: make([]sink.Record[string, rollup.Sample], c.records)}
		got, err := "failed", target.Write(t.Context(), b)
		if err == nil {
			got, position = "stored", b.To
		} else if errors.Is(err, sink.ErrRejected) {
			got = "rejected"
		}
		if got != c.want || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("step %d: the batch is %s, want %s: %v", i, got, c.want, err)
		}
	}
}

// Prometheus rejects a histogram of integers whose buckets do not add up to its count.
func TestHistogramsHaveIntegersOnlyIfTheyAddUp(t *testing.T) {
	for count, want := range map[float64]bool{3: true, 4: false} {
		h := nativeHistogram(&rollup.Sample{Histogram: &rollup.Histogram{Count: count, ZeroCount: 1, Positive: []rollup.Bucket{{Index: 1, Count: 2}}}})
		if integers := h.GetCountInt() != 0; integers != want {
			t.Errorf("the count %v gives %v", count, h)
		}
	}
}

func TestRoundingPutsNoMoreIntoTheBucketsThanTheCount(t *testing.T) {
	rate := &rollup.Histogram{Gauge: true, Count: 0.3, Positive: []rollup.Bucket{{Index: 1, Count: 0.1}, {Index: 2, Count: 0.2}}}
	if h := nativeHistogram(&rollup.Sample{Histogram: rate}); h.GetCountFloat() != h.PositiveCounts[0]+h.PositiveCounts[1] {
		t.Errorf("got %v", h)
	}
}

func TestPage(t *testing.T) {
	var p Page
	now := time.Now().UnixMilli()
	ended, histogram := sample("x", now, 0, "a", "ended"), sample("h", now, 0)
	ended.Stale, histogram.Histogram = true, &rollup.Histogram{Schema: -53, Bounds: []float64{1, 2}, Count: 3, Sum: 5, Positive: []rollup.Bucket{{Index: 1, Count: 3}}}
	for _, s := range []rollup.Sample{sample("x", now-1, 1, "a", "b"), sample("x", now, 2, "a", "b"), sample("x", now-1, 1, "a", "ended"), ended, sample("old", 1, 1), histogram} {
		p.set(s)
	}
	answer := httptest.NewRecorder()
	p.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/", nil))
	want := `# TYPE h histogram
h_bucket{le="1"} 0 @
h_bucket{le="2"} 3 @
h_bucket{le="+Inf"} 3 @
h_sum 5 @
h_count 3 @
# TYPE x untyped
x{a="b"} 2 @
`
	if got := strings.ReplaceAll(answer.Body.String(), fmt.Sprint(now), "@"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
