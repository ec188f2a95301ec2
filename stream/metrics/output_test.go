package metrics

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology/rollup"
)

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
	ended.Stale = true
	histogram.Histogram = &rollup.Histogram{Schema: -53, Bounds: []float64{1, 2}, Count: 3, Sum: 5, Positive: []rollup.Bucket{{Index: 1, Count: 3}}}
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
