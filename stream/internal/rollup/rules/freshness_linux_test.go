package rules

import (
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/rollup"
)

// TestFreshnessInPrometheus asks for the present, as a dashboard does, with default settings. One Prometheus scrapes pods that end
// without stale markers, another one gets the results, and a further sender lags by 20 minutes.
//
// It measures real time for six minutes, so only the proof runs it. Package rollup checks the same bound with a fake clock.
func TestFreshnessInPrometheus(t *testing.T) {
	needPrometheus(t)
	slow.FullSizeTest(t)
	t.Parallel()
	const window, scrape = 30 * time.Second, 15 * time.Second
	const lag = 20 * time.Minute
	store := newPrometheus(t, "store", "{}").start()
	rules := fmt.Sprintf(`send: {remote_write: {url: "http://%s/api/v1/write"}}
rules: {name: r, match: requests_total, by: [service], every: 30s, outputs: [total, increase], as: '{output}'}`, store.address)
	b := brokertest.Start(t)
	processes := []*server{startRollup(t, "process 0", b.Addr(), rules), startRollup(t, "process 1", b.Addr(), rules)}
	pods := httptest.NewServer(http.HandlerFunc(serveChurningPods))
	t.Cleanup(pods.Close)
	raw := newPrometheus(t, "raw", fmt.Sprintf(`global: {scrape_interval: %v}
scrape_configs: [{job_name: pods, static_configs: [{targets: [%q]}]}]
remote_write: [{url: "http://%s/api/v1/write", authorization: {credentials: secret}}]`, scrape, pods.Listener.Addr(), processes[0].address)).start()

	var oldest time.Duration
	lowest := math.Inf(1)
	for start := time.Now(); time.Since(start) < 6*time.Minute; time.Sleep(time.Second) {
		now := time.Now().Truncate(time.Second)
		then := now.Add(-lag).Truncate(scrape)
		labels := rollup.NewLabels("requests_total", map[string]string{"service": "lagging"})
		must(t, processes[1].send(rollup.Sample{Labels: labels, Time: then, Value: float64(then.Unix())}))
		if time.Since(start) < 3*time.Minute { // the ranges aren't full yet
			continue
		}
		for _, service := range []string{`{service="api"}`, `{service="web"}`} {
			age := store.number("time() - timestamp(total"+service+")", now)
			oldest = max(oldest, time.Duration(age)*time.Second)
			rate := store.number("rate(total"+service+"[2m])", now)
			lowest = min(lowest, rate/raw.number("sum(rate(requests_total"+service+"[2m]))", now))
		}
		if got := store.number(`increase{service="lagging"}`, then); got != window.Seconds() {
			t.Errorf("the lagging sender's increase is %v", got)
		}
	}
	t.Logf("the newest result was at most %v old, and a rate over two minutes showed at least %.0f %% of the raw one", oldest, 100*lowest)
	if bound := window + metric.DefaultGrace + scrape; oldest > bound {
		t.Errorf("the results must not be older than %v", bound)
	}
}

// serveChurningPods serves eight pods for each service, and replaces one every 45 seconds. Like cAdvisor, it gives the samples
// timestamps, so Prometheus writes no stale markers.
func serveChurningPods(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain")
	now := time.Now()
	for _, service := range []string{"api", "web"} {
		for i := range int64(8) {
			started := (now.Unix()/45 - i) * 45
			fmt.Fprintf(w, "requests_total{service=%q,pod=\"%d\"} %d %d\n", service, started, 20*(now.Unix()-started), now.UnixMilli())
		}
	}
}

// number returns the value of a query that must have exactly one series.
func (s *server) number(query string, at time.Time) float64 {
	answer := s.query(query, at)
	if len(answer) != 1 {
		s.t.Fatalf("%s has %d series for %s", s.Name, len(answer), query)
	}
	return answer[0].Value.value[""]
}
