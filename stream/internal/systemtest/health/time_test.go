package health_test

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/health/status"
)

func TestIdleTableDoesNotMakeTheWatermarkLookLate(t *testing.T) {
	slow.Extra(t)
	inVirtualTime(t, func(r *rig) {
		r.From(in).JoinTable(r.From(rows).ToTable("table"), func(v, _ string) string { return v }).To(out)
		r.write("rows", 100, plain)
		time.Sleep(10 * minute)
		r.feed("in", 10, 2*second, plain)
		app := r.start()
		time.Sleep(minute)

		request, err := http.NewRequest("GET", "http://"+app.QueryAddress()+status.StatusPath, nil)
		r.must(err)
		request.Header.Set("Authorization", "Bearer "+queryToken)
		response, err := (&http.Transport{DialContext: r.ports[0].Dial, DisableKeepAlives: true}).RoundTrip(request)
		r.must(err)
		defer response.Body.Close()
		var process status.Status
		r.must(json.NewDecoder(response.Body).Decode(&process))
		if age := time.Since(process.Graph.Watermark()); age > 10*second {
			r.Errorf("the app's watermark is %v behind the clock", age)
		}
		const series = 4 // two topics in two tasks
		if age := time.Since(time.Unix(int64(r.metric("watermark_seconds")/series), 0)); age > 10*second {
			r.Errorf("on average, the metric is %v behind the clock", age)
		}
	})
}
