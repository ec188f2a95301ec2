package rules

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

// TestPrometheusAsTarget checks that repeated batches change no query, that stale markers end their series, and that results which are
// too old are reported and do not stop the others.
func TestPrometheusAsTarget(t *testing.T) {
	needPrometheus(t)
	t.Parallel()
	store := newPrometheus(t, "Prometheus", "{}").start()
	must(t, store.send(rollup.Sample{Labels: rollup.NewLabels("up", nil), Time: time.Now()})) // what is too old depends on the newest sample
	process, results := writeWithRepeats(t, store)
	awaitEqual(t, results, func() map[result]value { return store.eachMinute(results) })
	store.wantEachOnce(results)
	if old := store.query(`{__name__=~"[rh]:.+"}[1d]`, time.Now().Add(-time.Hour)); len(old) > 0 {
		t.Errorf("Prometheus has accepted old results: %v", old)
	}
	await.True(t, "the log reports the old results", func() bool {
		log, _ := os.ReadFile(process.Log)
		return strings.Contains(string(log), "out of bounds")
	})
}

// A batch can begin with the stale marker of a histogram, and go on with the return of that series.
func TestPrometheusKeepsTheEndOfAHistogram(t *testing.T) {
	needPrometheus(t)
	t.Parallel()
	store := newPrometheus(t, "Prometheus", "{}").start()
	start := time.Now().Add(-10 * time.Minute).Truncate(time.Minute)
	must(t, store.send(samplesOf(start, 0, 1)...))
	must(t, store.send(samplesOf(start, 1, 6)...))
	for minute, want := range map[time.Duration]int{1: 1, 3: 0, 6: 1} {
		if got := store.query("histogram_count(latency)", start.Add(minute*time.Minute)); len(got) != want {
			t.Errorf("minute %d has %d series, want %d", minute, len(got), want)
		}
	}
}

// Prometheus stores the floats, the integer histograms and the float histograms of a request separately. This test sends
// every sequence of three sample types, with the last two in one batch.
func TestPrometheusKeepsSamplesOfMixedTypes(t *testing.T) {
	needPrometheus(t)
	t.Parallel()
	store := newPrometheus(t, "Prometheus", "{}").start()
	start := time.Now().Add(-10 * time.Minute).Truncate(time.Minute)
	histogram := func(count float64) *rollup.Histogram {
		return &rollup.Histogram{Count: count, Positive: []rollup.Bucket{{Count: count}}}
	}
	types := map[string]rollup.Sample{
		"stale":   {Stale: true},
		"integer": {Histogram: histogram(2)},
		"float":   {Histogram: histogram(2.5)},
	}
	check := func(sequence ...string) {
		name := strings.Join(sequence, "_")
		var samples []rollup.Sample
		for i, sampleType := range sequence {
			s := types[sampleType]
			s.Labels = rollup.NewLabels(name, nil)
			s.Time = start.Add(time.Duration(i) * time.Minute)
			samples = append(samples, s)
		}
		must(t, store.send(samples[0]))
		must(t, store.send(samples[1:]...))
		for i, s := range samples {
			query, want := name, 0
			if !s.Stale {
				query, want = fmt.Sprintf("histogram_count(%s) == %v", name, s.Histogram.Count), 1
			}
			if got := store.query(query, s.Time); len(got) != want {
				t.Errorf("at sample %d, %s has %d series, want %d", i, query, len(got), want)
			}
		}
	}
	for first := range types {
		for second := range types {
			for third := range types {
				check(first, second, third)
			}
		}
	}
}

// TestVictoriaMetricsAsTarget is like [TestPrometheusAsTarget], with the option that the guide asks for.
func TestVictoriaMetricsAsTarget(t *testing.T) {
	store := newVictoriaMetrics(t, "victoria-metrics", "-storageDataPath=DIR/data", "-dedup.minScrapeInterval=1ms", "-search.disableCache").start()
	_, results := writeWithRepeats(t, store)
	// It stores a native histogram as several series, which our stale marker does not end. So they are read as raw samples.
	counts := map[result]value{}
	for key, v := range results {
		if count, isHistogram := v["count"]; isHistogram {
			counts[result{strings.Replace(key.series, "{", "_count{", 1), key.time}] = value{"": count}
			delete(results, key)
		}
	}
	awaitEqual(t, results, func() map[result]value {
		get("http://" + store.address + "/internal/force_flush")
		return store.eachMinute(results)
	})
	awaitEqual(t, counts, func() map[result]value { return byResult(store.query(`{__name__=~"h:.+_count"}[1h]`, time.Now())) })
	store.wantEachOnce(results)
}

// TestWithVMAgent is [TestWithPrometheus] with vmagent as the sender. It sends a copy of its samples to a Prometheus.
func TestWithVMAgent(t *testing.T) {
	thirdparty.Test(t)
	checkOutages(t, func(t *testing.T, number int, to *server, p pace) *server {
		copies := newPrometheus(t, fmt.Sprint("the copy of sender ", number), "{}").start()
		agent := newVictoriaMetrics(t, "vmagent", "-promscrape.config=DIR/scrape.yml", "-promscrape.fileSDCheckInterval=1s",
			"-remoteWrite.url=http://"+to.address+"/api/v1/write", "-remoteWrite.url=http://"+copies.address+"/api/v1/write",
			"-remoteWrite.bearerToken=secret", "-remoteWrite.tmpDataPath=DIR/queue", "-remoteWrite.queues=1")
		agent.write("scrape.yml", fmt.Sprintf(`global: {scrape_interval: %v}
scrape_configs: [{job_name: demo, file_sd_configs: [{files: [targets.json]}]}]`, p.scrape))
		agent.serveTargets(number)
		agent.start()
		return copies
	})
}

// newVictoriaMetrics prepares a program of that project. DIR in an argument stands for its directory.
func newVictoriaMetrics(t *testing.T, program string, arguments ...string) *server {
	path := filepath.Join(thirdparty.Test(t), "monitoring", program)
	s := newServer(t, program)
	for i := range arguments {
		arguments[i] = strings.ReplaceAll(arguments[i], "DIR", s.dir)
	}
	s.ready = [2]string{"/health", "OK"}
	s.Command = func() *exec.Cmd { return exec.Command(path, append(arguments, "-httpListenAddr="+s.address)...) }
	return s
}

// writeWithRepeats lets a process write results to a server, and kills it three times after the server has stored a batch, but before the
// answer arrives. Some results are three hours old. It returns the others.
func writeWithRepeats(t *testing.T, store *server) (process *server, results map[result]value) {
	var holding atomic.Bool
	var answers atomic.Int64
	held := make(chan struct{}, 1)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: store.address})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.StatusCode/100 == 2 && holding.CompareAndSwap(true, false) {
			held <- struct{}{}
			<-r.Request.Context().Done()
		} else {
			answers.Add(1)
		}
		return nil
	}
	web := httptest.NewServer(proxy)
	t.Cleanup(web.Close)
	b := brokertest.Start(t)
	process = startRollup(t, "the process", b.Addr(), fmt.Sprintf(`wait: {grace: 100ms}
rules:
  - {name: r, match: '{kind="gauge"}', every: 1m, outputs: [last, min, max, sum, avg]}
  - {name: h, match: '{kind="histogram"}', every: 1m, outputs: [increase, rate, total]}
send: {topic: true, remote_write: {url: "%s/api/v1/write"}}`, web.URL))
	start := time.Now().Add(-30 * time.Minute).Truncate(time.Minute)
	// feed sends samples, and repeats the last one so that the grace passes.
	feed := func(samples []rollup.Sample, what string, done func() bool) {
		await.True(t, what, func() bool {
			if process.send(samples...) == nil { // it fails until the process is ready
				samples = samples[len(samples)-1:]
			}
			time.Sleep(100 * time.Millisecond)
			return done()
		})
	}
	old := start.Add(-150 * time.Minute)
	feed(samplesOf(old, 0, 3), "an old window has closed", func() bool { return len(resultsOf(t, b.Addr())[steady]) > 0 })
	var samples []rollup.Sample
	for minute := 0; minute < 18; minute += 6 {
		samples = samplesOf(start, minute, minute+6)
		holding.Store(true)
		feed(samples, "the server has stored a batch", func() bool { return len(held) > 0 })
		<-held
		process.Kill()
		before := answers.Load()
		process.start()
		// Otherwise the next round would hold the same batch again.
		await.True(t, "the process sends again", func() bool { return answers.Load() > before })
	}
	feed(samples[len(samples)-1:], "the windows of all groups have closed", func() bool {
		for _, series := range resultsOf(t, b.Addr()) {
			if series[len(series)-1].Time.Before(start.Add(17 * time.Minute)) {
				return false
			}
		}
		return true
	})
	results = valuesOf(resultsOf(t, b.Addr()), time.Now().UnixMilli())
	maps.DeleteFunc(results, func(key result, _ value) bool { return key.time < start.UnixMilli() })
	return process, results
}

// steady is a series of results that never ends.
const steady = `r:steady:last1m{kind="gauge"}`

// samplesOf returns a sample for each minute in a range. All series but one end in every sixth minute, and return three minutes later.
func samplesOf(start time.Time, from, to int) (samples []rollup.Sample) {
	for minute := from; minute < to; minute++ {
		n := float64(minute + 1)
		at := start.Add(time.Duration(minute)*time.Minute + 30*time.Second)
		add := func(name, kind string, h *rollup.Histogram) {
			s := rollup.Sample{Labels: rollup.NewLabels(name, map[string]string{"kind": kind}), Time: at, Value: n / 3, Histogram: h}
			s.Stale = name != "steady" && minute%6 == 1
			if name == "steady" || (minute%6 != 2 && minute%6 != 3) {
				samples = append(samples, s)
			}
		}
		add("steady", "gauge", nil)
		add("queue", "gauge", nil)
		add("latency", "histogram", &rollup.Histogram{Count: 3 * n, Sum: 7 * n, Positive: []rollup.Bucket{{Index: 0, Count: n}, {Index: 2, Count: 2 * n}}})
		if !isPrometheus2() {
			add("größe.bytes", "gauge", nil)
		}
	}
	return samples
}

func (s *server) send(samples ...rollup.Sample) error {
	var batch sink.Batch[string, rollup.Sample]
	for _, sample := range samples {
		batch.Records = append(batch.Records, sink.Record[string, rollup.Sample]{Value: sample})
	}
	return metrics.RemoteWrite("http://"+s.address+"/api/v1/write", metrics.Header("Authorization", "Bearer secret")).Write(s.t.Context(), batch)
}

// eachMinute returns what a graph shows for the series of some results. Without its stale marker, a series would go on after its end.
func (s *server) eachMinute(results map[result]value) map[result]value {
	names := map[string]bool{}
	last := int64(0)
	for key := range results {
		name, _, _ := strings.Cut(key.series, "{")
		names[name] = true
		last = max(last, key.time/1000)
	}
	shown := map[result]value{}
	for name := range names {
		maps.Copy(shown, byResult(s.ask("query_range", url.Values{"query": {fmt.Sprintf("{__name__=%q}", name)}, "step": {"60"},
			"start": {fmt.Sprint(last - 1800)}, "end": {fmt.Sprint(last)}})))
	}
	return shown
}

// wantEachOnce checks that a function over a range sees each result that is a number once.
func (s *server) wantEachOnce(results map[result]value) {
	counts := map[string]float64{}
	for key, v := range results {
		if _, isNumber := v[""]; isNumber {
			name, _, _ := strings.Cut(key.series, "{")
			counts[name]++
		}
	}
	at := fmt.Sprint(time.Now().Add(-5 * time.Minute).Unix())
	for name, want := range counts {
		query := fmt.Sprintf("count_over_time({__name__=%q}[1h])", name)
		got := s.ask("query_range", url.Values{"query": {query}, "step": {"60"}, "start": {at}, "end": {at}})
		if len(got) != 1 || got[0].Values[0].value[""] != want {
			s.t.Errorf("%s is %v, want %v", query, got, want)
		}
	}
}
