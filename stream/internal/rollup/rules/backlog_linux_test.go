package rules

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/topology/rollup"
)

// Two processes deliver two hours of results and passing samples to a Prometheus that only accepts the last hour. One sender lags, one
// request spans the whole time, and some responses are lost.
func TestPrometheusAcceptsAWholeBacklog(t *testing.T) {
	needPrometheus(t)
	t.Parallel()
	const minutes, series = 120, 30
	const lostResponses = 4
	store := newPrometheus(t, "Prometheus", "{}").start()
	var accepted, rejected atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: store.address})
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.StatusCode/100 != 2 {
			rejected.Add(1)
		} else if n := accepted.Add(1); n%10 == 0 && n <= 10*lostResponses {
			r.StatusCode = http.StatusGatewayTimeout
		}
		return nil
	}
	outageEnded := make(chan struct{})
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-outageEnded:
			proxy.ServeHTTP(w, r)
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(web.Close)
	b := brokertest.Start(t)
	rules := fmt.Sprintf(`wait: {grace: 100ms}
rules: {name: r, match: selected, every: 1m, outputs: last}
send: {topic: true, pass_through: true, remote_write: {url: "%s/api/v1/write"}}`, web.URL)
	processes := []*server{startRollup(t, "process 1", b.Addr(), rules), startRollup(t, "process 2", b.Addr(), rules)}

	start := time.Now().Add(-minutes * time.Minute).Truncate(time.Minute)
	end := start.Add((minutes-1)*time.Minute + time.Second)
	for samples := range slices.Chunk(eachMinuteOf("selected", series, start, minutes), 4*series) {
		await.True(t, "the receiver takes the samples", func() bool { return processes[0].send(samples...) == nil })
	}
	await.True(t, "the windows have closed", func() bool {
		must(t, processes[0].send(rollup.Sample{Labels: rollup.NewLabels("selected", nil), Time: time.Now()})) // lets the grace pass
		return len(resultsOf(t, b.Addr())[`r:selected:last1m{i="0"}`]) >= minutes-5
	})
	must(t, processes[0].send(eachMinuteOf("passing", series, start, minutes)...))
	must(t, processes[0].send(eachMinuteOf("lagging", 1, end.Add(-45*time.Minute), 1)...))
	close(outageEnded)

	count := func(query string, at time.Time) int { return len(byResult(store.query(query, at))) }
	await.True(t, "Prometheus has everything", func() bool {
		must(t, processes[0].send(rollup.Sample{Labels: rollup.NewLabels("selected", nil), Time: time.Now()})) // lets the grace pass
		const windows = minutes - 10                                                                           // leaves out the incomplete windows at both ends
		results := count(fmt.Sprintf("r:selected:last1m[%dm]", windows), end.Add(-5*time.Minute))
		return results == windows*series && count(`{__name__=~"passing|lagging"}[3h]`, time.Now()) == minutes*series+1
	})
	if n := rejected.Load(); n > 20*lostResponses {
		t.Errorf("Prometheus has rejected %d requests", n)
	}
	t.Logf("Prometheus has accepted %d requests and rejected %d", accepted.Load(), rejected.Load())
	for _, process := range processes {
		if log, _ := os.ReadFile(process.Log); strings.Contains(string(log), "the target rejects a record") {
			t.Errorf("samples were reported as lost:\n%s", log)
		}
	}
}

// eachMinuteOf returns one sample per series and minute, in time order.
func eachMinuteOf(name string, series int, start time.Time, minutes int) (samples []rollup.Sample) {
	for minute := range time.Duration(minutes) {
		for i := range series {
			labels := rollup.NewLabels(name, map[string]string{"i": fmt.Sprint(i)})
			samples = append(samples, rollup.Sample{Labels: labels, Time: start.Add(minute*time.Minute + time.Second)})
		}
	}
	return samples
}
