package rules

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/topology/rollup"
)

// TestReplicasOfPrometheus lets two replicas scrape one counter. Each is killed in turn, and returns. The counter grows in each of these
// phases, and its total must then have exactly its value.
func TestReplicasOfPrometheus(t *testing.T) {
	needPrometheus(t)
	t.Parallel()
	var mu sync.Mutex
	requests, toCome := 0, 0
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if toCome > 0 {
			requests, toCome = requests+1, toCome-1
		}
		// A sample without a timestamp gets its scrape's start time. A scrape delayed by a busy machine would then look like
		// a counter reset.
		w.Header().Set("Content-Type", "text/plain")
		fmt.Fprintf(w, "requests_total %d %d\n", requests, time.Now().UnixMilli())
	}))
	t.Cleanup(target.Close)
	b := brokertest.Start(t)
	process := startRollup(t, "the process", b.Addr(), `wait: {grace: 500ms, silence: 10m}
rules: [{name: r, match: requests_total, without: instance, every: 1s, outputs: [total, series]}]`)
	var replicas [2]*server
	for i := range replicas {
		replicas[i] = newPrometheus(t, fmt.Sprint("replica ", i), fmt.Sprintf(`global: {scrape_interval: 250ms, external_labels: {replica: "%d"}}
scrape_configs: [{job_name: demo, static_configs: [{targets: [%q]}]}]
remote_write: [{url: "http://%s/api/v1/write", authorization: {credentials: secret}, queue_config: {batch_send_deadline: 100ms}}]`,
			i, target.Listener.Addr(), process.address)).start()
	}
	const total, series = `r:requests_total:total1s{job="demo"}`, `r:requests_total:series1s{job="demo"}`
	var results map[string][]rollup.Sample
	want := 0.0
	// grow lets the counter grow by one with each of the next scrapes.
	grow := func(by int, phase string) {
		mu.Lock()
		toCome = by
		want += float64(by)
		mu.Unlock()
		await.True(t, fmt.Sprint("the total is ", want, " ", phase), func() bool {
			time.Sleep(200 * time.Millisecond)
			results = resultsOf(t, b.Addr())
			return slices.ContainsFunc(results[total], func(s rollup.Sample) bool { return s.Value >= want })
		})
		if last := results[total][len(results[total])-1]; last.Value != want {
			t.Fatalf("the total is %v %s, want %v", last.Value, phase, want)
		}
	}
	grow(0, "at first")
	grow(8, "with both replicas")
	replicas[0].Kill()
	grow(4, "without replica 0")
	replicas[0].start()
	await.True(t, "replica 0 scrapes again", func() bool {
		return strings.Contains(get("http://"+replicas[0].address+"/api/v1/targets"), `"health":"up"`)
	})
	grow(8, "after replica 0 has returned")
	replicas[1].Kill()
	grow(4, "without replica 1")
	for i, s := range results[series] {
		if s.Value != 1 || s.Time.Sub(results[series][0].Time) != time.Duration(i)*time.Second {
			t.Fatalf("result %d has a gap before it, or counts both replicas: %v", i, results[series])
		}
	}
}
