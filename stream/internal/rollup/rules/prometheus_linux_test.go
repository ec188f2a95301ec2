package rules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/rollup"
)

// pace has the durations of a run. The full one has the default settings of Prometheus and of the rollup.
type pace struct {
	scrape, pause, outage time.Duration
	every                 [2]time.Duration
	wait, queue           string
	kills                 int
}

var (
	shortPace = pace{500 * time.Millisecond, time.Second, 12 * time.Second, [2]time.Duration{time.Second, 2 * time.Second},
		"{grace: 10s}", "batch_send_deadline: 200ms, max_backoff: 1s,", 2}
	fullPace = pace{5 * time.Second, 25 * time.Second, 10 * time.Minute, [2]time.Duration{10 * time.Second, time.Minute}, "{}", "", 4}
)

// defaultSilence is how long the windows stay open after a long outage, so that all senders can come back.
const defaultSilence = 2 * time.Minute

// TestWithPrometheus lets two Prometheus servers write to two processes through load balancers. The processes write to a third
// server. They are killed in turn, and then both stay down. The results must equal what the test computes from the
// samples in the first two servers.
func TestWithPrometheus(t *testing.T) {
	needPrometheus(t)
	t.Parallel()
	checkOutages(t, startSender)
}

func needPrometheus(t *testing.T) {
	slow.Test(t)
	if _, err := exec.LookPath("prometheus"); err != nil {
		t.Skip("prometheus is not installed")
	}
}

// isPrometheus2 reports whether the installed Prometheus has version 2. CI has that of Debian, and .ci/compatibility builds version 3.
var isPrometheus2 = sync.OnceValue(func() bool {
	version, _ := exec.Command("prometheus", "--version").CombinedOutput()
	return strings.Contains(string(version), "version 2.")
})

// checkOutages is the body of [TestWithPrometheus]. startSender returns a Prometheus that has the samples which the sender has scraped.
func checkOutages(t *testing.T, startSender func(t *testing.T, number int, to *server, p pace) *server) {
	p := shortPace
	if slow.FullSize() {
		p = fullPace
	}
	b := brokertest.Start(t)
	store := newPrometheus(t, "the third Prometheus", "{}").start()
	rules := fmt.Sprintf(`wait: %s
rules:
  - {name: r, match: demo_queue, by: [zone], every: &every [%vs, %vs], outputs: [sum, count, min, max, last, series]}
  - {name: c, match: '{__name__=~"demo_(requests|classic|native).*"}', by: [zone], every: *every, outputs: [increase, total]}
send: {topic: true, remote_write: {url: "http://%s/api/v1/write"}}`, p.wait, p.every[0].Seconds(), p.every[1].Seconds(), store.address)
	processes := []*server{startRollup(t, "process 0", b.Addr(), rules), startRollup(t, "process 1", b.Addr(), rules)}
	var isCutOff atomic.Bool
	senders := []*server{
		startSender(t, 0, startBalancer(t, processes, new(atomic.Bool)), p),
		startSender(t, 1, startBalancer(t, processes, &isCutOff), p),
	}
	awaitResults := func(until time.Time) {
		await.True(t, "the results have arrived", func() bool {
			time.Sleep(100 * time.Millisecond)
			return len(store.query(fmt.Sprintf(`timestamp(r:demo_queue:last%s) >= %d`, p.interval(0), until.Unix()), time.Now())) == 2
		})
	}
	awaitResults(time.Now())
	for i := range p.kills {
		processes[i%2].Kill()
		time.Sleep(rand.N(p.pause))
		processes[i%2].start()
		time.Sleep(rand.N(p.pause))
	}
	processes[0].Kill()
	processes[1].Kill()
	isCutOff.Store(true)
	time.Sleep(p.outage)
	processes[0].start()
	time.Sleep(p.pause) // the first sender catches up alone
	isCutOff.Store(false)
	processes[1].start()
	processes[0].Kill()
	processes[0].start()
	end := time.Now().Add(p.every[1]).Truncate(p.every[1])
	time.Sleep(min(p.outage, defaultSilence))
	awaitResults(end)

	for _, sender := range senders {
		sender.mustHaveSentAll()
	}
	want := expectedResults(senders, p, end)
	// If all scrapes of a window have failed, as on a slow machine, its series may have ended, and their total with them.
	unsampled := map[result]bool{}
	for key := range want {
		unsampled[key] = want[result{strings.Replace(key.series, ":total", ":increase", 1), key.time}] == nil
	}
	// Only totals have results for the first windows, which the rollup has seen in part.
	emitted := resultsOf(t, b.Addr())
	maps.DeleteFunc(want, func(key result, _ value) bool {
		series := emitted[key.series]
		return !strings.Contains(key.series, ":total") && len(series) > 0 && key.time < series[0].Time.UnixMilli()
	})
	sampled := func(results map[result]value) map[result]value {
		maps.DeleteFunc(results, func(key result, _ value) bool { return unsampled[key] })
		return results
	}
	awaitEqual(t, sampled(want), func() map[result]value { return sampled(valuesOf(resultsOf(t, b.Addr()), end.UnixMilli())) })
	// A range query of Prometheus 2.42 returns an earlier histogram with float counts in place of one with integers. So the totals
	// have a query of their own, and the empty increases are left out, which that version stores with integers.
	misread := func(key result, _ value) bool {
		return isPrometheus2() && strings.Contains(key.series, "native:increase") && want[key]["count"] == 0
	}
	maps.DeleteFunc(want, misread)
	awaitEqual(t, want, func() map[result]value {
		got := byResult(store.query(`{__name__=~"[rc]:.+", __name__!~".*native:total.*"}[1h]`, end))
		maps.Copy(got, byResult(store.query(`{__name__=~".*native:total.*"}[1h]`, end)))
		maps.DeleteFunc(got, misread)
		return sampled(got)
	})
}

// startBalancer starts a load balancer that gives each connection to a random process, and tries the others if that one is down.
func startBalancer(t *testing.T, processes []*server, isCutOff *atomic.Bool) *server {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "rollup"})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		if isCutOff.Load() {
			return nil, errors.New("the sender is cut off")
		}
		for _, i := range rand.Perm(len(processes)) {
			if conn, err := net.Dial("tcp", processes[i].address); err == nil {
				return conn, nil
			}
		}
		return nil, errors.New("all processes are down")
	}}
	web := httptest.NewServer(proxy)
	t.Cleanup(web.Close)
	return &server{address: web.Listener.Addr().String()}
}

// lostSamples matches the counters of Prometheus for samples that it has given up, unless they are 0.
var lostSamples = regexp.MustCompile(`(?m)^prometheus_remote_storage_(samples|histograms)_(failed|dropped)_total\{.*\} [1-9].*`)

// mustHaveSentAll ends the test if a Prometheus has given up samples. The results would be wrong although the rollup is right.
func (s *server) mustHaveSentAll() {
	page := get("http://" + s.address + "/metrics")
	if !strings.Contains(page, "prometheus_build_info") {
		s.t.Fatalf("%s does not show its metrics", s.Name)
	}
	if lost := lostSamples.FindAllString(page, -1); lost != nil {
		s.t.Fatalf("%s has given up samples, so the results cannot be compared. Its log says why. With \"Failed to flush\" it has dropped them "+
			"by itself. Otherwise the receiver has refused them, or has not confirmed them.\n%s", s.Name, strings.Join(lost, "\n"))
	}
}

// awaitEqual waits until the results are as wanted. It leaves out the samples with which totals begin, which are between the ends of windows.
func awaitEqual(t *testing.T, want map[result]value, read func() map[result]value) {
	t.Helper()
	isStart := func(key result, _ value) bool { return key.time%1000 != 0 }
	maps.DeleteFunc(want, isStart)
	var got map[result]value
	for deadline := time.Now().Add(await.Timeout); !maps.EqualFunc(got, want, value.equal) && time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		got = read()
		maps.DeleteFunc(got, isStart)
	}
	compare(t, got, want)
}

func (p pace) interval(level int) string {
	return strings.Replace(p.every[level].String(), "m0s", "m", 1)
}

func newPrometheus(t *testing.T, name, config string) *server {
	s := newServer(t, name)
	path := s.write("prometheus.yml", strings.ReplaceAll(config, "DIR", s.dir))
	s.ready = [2]string{"/-/ready", "is Ready"}
	s.Command = func() *exec.Cmd {
		return exec.Command("prometheus", "--config.file", path, "--storage.tsdb.path", s.dir+"/data", "--web.listen-address", s.address,
			"--web.enable-remote-write-receiver", "--enable-feature=native-histograms")
	}
	return s
}

// startSender starts a Prometheus that scrapes. With version 3, the second one uses remote write 2.0.
func startSender(t *testing.T, number int, to *server, p pace) *server {
	var scrape, write string
	if !isPrometheus2() {
		scrape = "scrape_native_histograms: true"
		write = "protobuf_message: " + []string{"prometheus.WriteRequest", "io.prometheus.write.v2.Request"}[number]
	}
	s := newPrometheus(t, fmt.Sprint("sender ", number), fmt.Sprintf(`global: {scrape_interval: %v}
scrape_configs: [{job_name: demo, file_sd_configs: [{files: [DIR/targets.json]}], %s}]
remote_write:
  - url: http://%s/api/v1/write
    authorization: {credentials: secret}
    send_native_histograms: true
    queue_config: {%s min_shards: 3, max_shards: 3, max_samples_per_send: 100}
    %s`, p.scrape, scrape, to.address, p.queue, write))
	s.serveTargets(number)
	return s.start()
}

// serveTargets serves targets that restart, fail, appear and vanish, and lists them in the file targets.json of a sender.
func (s *server) serveTargets(number int) {
	t := s.t
	var mu sync.Mutex
	targets := map[string]func() http.Handler{}
	scrapes := 0
	var address string
	list := func(first int) {
		var groups []string
		for _, n := range []int{0, 1, 2 + first, 3 + first, 4 + first} {
			groups = append(groups, fmt.Sprintf(`{"targets": [%q], "labels": {"__metrics_path__": "/%d", "instance": "%d-%d", "zone": "%d"}}`,
				address, n, number, n, n%2))
		}
		s.write("targets.json", "["+strings.Join(groups, ",")+"]")
	}
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		scrapes++
		if scrapes%50 == 0 && t.Context().Err() == nil {
			list(scrapes / 50)
		}
		if targets[r.URL.Path] == nil || rand.N(12) == 0 {
			targets[r.URL.Path] = newTarget()
		}
		if r.URL.Path != "/0" && r.URL.Path != "/1" && rand.N(15) == 0 { // two targets never fail, so both zones always have results
			http.Error(w, "down", http.StatusServiceUnavailable)
			return
		}
		targets[r.URL.Path]().ServeHTTP(w, r)
	}))
	t.Cleanup(web.Close)
	address = web.Listener.Addr().String()
	list(0)
}

// newTarget returns a function that lets a service work for a moment, and returns its page of metrics.
func newTarget() func() http.Handler {
	queue := prometheus.NewGauge(prometheus.GaugeOpts{Name: "demo_queue"})
	requests := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "demo_requests_total"}, []string{"status"})
	classic := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "demo_classic", Buckets: []float64{1.5, 4.5}})
	native := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "demo_native", NativeHistogramBucketFactor: 1.5})
	registry := prometheus.NewRegistry()
	registry.MustRegister(queue, requests, classic, native)
	return func() http.Handler {
		queue.Set(rand.Float64() * 100)
		for range 1 + rand.N(5) {
			requests.WithLabelValues(fmt.Sprint(200 + 100*rand.N(4))).Inc()
			classic.Observe(rand.Float64() * 8)
			native.Observe(0.1 + rand.Float64()*8)
		}
		return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
	}
}

// value is a number under the key "", or a histogram with the keys "count", "sum" and the upper bounds of its buckets.
type value map[string]float64

func boundKey(upper float64) string { return fmt.Sprintf("%.6g", upper) }

// valuesOf returns the results in a topic up to a time.
func valuesOf(results map[string][]rollup.Sample, end int64) map[result]value {
	values := map[result]value{}
	for series, samples := range results {
		for _, s := range samples {
			v := value{"": s.Value}
			if h := s.Histogram; h != nil {
				v = value{"count": h.Count, "sum": h.Sum}
				for _, b := range h.Positive {
					v[boundKey(math.Exp2(math.Ldexp(float64(b.Index), -int(h.Schema))))] = b.Count
				}
			}
			if s.Time.UnixMilli() <= end {
				values[result{series, s.Time.UnixMilli()}] = v
			}
		}
	}
	return values
}

type timedValue struct {
	time  int64
	value value
}

// UnmarshalJSON reads a sample in the format of the query API.
func (v *timedValue) UnmarshalJSON(text []byte) error {
	var pair [2]any
	err := json.Unmarshal(text, &pair)
	number := func(text any) float64 {
		f, _ := strconv.ParseFloat(fmt.Sprint(text), 64)
		return f
	}
	v.time = int64(math.Round(number(pair[0]) * 1000))
	v.value = value{"": number(pair[1])}
	if h, ok := pair[1].(map[string]any); ok {
		v.value = value{"count": number(h["count"]), "sum": number(h["sum"])}
		buckets, _ := h["buckets"].([]any)
		for _, b := range buckets {
			v.value[boundKey(number(b.([]any)[2]))] = number(b.([]any)[3])
		}
	}
	return err
}

type queried struct {
	Metric             map[string]string
	Value              timedValue
	Values, Histograms []timedValue
}

func (s *server) ask(path string, arguments url.Values) []queried {
	var answer struct {
		Status string
		Data   struct{ Result []queried }
	}
	body := get("http://" + s.address + "/api/v1/" + path + "?" + arguments.Encode())
	if err := json.Unmarshal([]byte(body), &answer); err != nil || answer.Status != "success" {
		s.t.Fatalf("%v: %s", arguments, body)
	}
	return answer.Data.Result
}

func (s *server) query(query string, at time.Time) []queried {
	return s.ask("query", url.Values{"query": {query}, "time": {fmt.Sprint(at.Unix())}})
}

type result struct {
	series string
	time   int64
}

func byResult(list []queried) map[result]value {
	values := map[result]value{}
	for _, q := range list {
		for _, v := range slices.Concat(q.Values, q.Histograms) {
			values[result{rollup.NewLabels(q.Metric["__name__"], q.Metric).String(), v.time}] = v.value
		}
	}
	return values
}

// expectedResults asks the senders for the gauges in PromQL, and computes the counters and histograms from their raw samples.
func expectedResults(senders []*server, p pace, end time.Time) map[result]value {
	want := map[result]value{}
	add := func(key result, v value, combine func(a, b float64) float64) {
		if want[key] == nil {
			want[key] = maps.Clone(v)
			return
		}
		for part, n := range v {
			want[key][part] = combine(want[key][part], n)
		}
	}
	sum := func(a, b float64) float64 { return a + b }
	for _, sender := range senders {
		for level, every := range p.every {
			step := every.Milliseconds()
			key := func(q queried, rule, metric, output string, time int64) result {
				return result{rollup.NewLabels(rule+":"+metric+":"+output+p.interval(level), map[string]string{"zone": q.Metric["zone"], "le": q.Metric["le"]}).String(), time}
			}
			window := fmt.Sprintf("(demo_queue[%dms]))", step)
			if isPrometheus2() { // its ranges include their start
				window = fmt.Sprintf("(demo_queue[%dms]))", step-1)
			}
			for output, query := range map[string]string{"sum": "sum(sum_over_time" + window, "count": "sum(count_over_time" + window,
				"min": "min(min_over_time" + window, "max": "max(max_over_time" + window, "last": "sum(demo_queue)", "series": "count(demo_queue)"} {
				combine := map[string]func(a, b float64) float64{"min": math.Min, "max": math.Max}[output]
				if combine == nil {
					combine = sum
				}
				for _, q := range sender.ask("query_range", url.Values{"query": {query + " by (zone)"}, "step": {every.String()},
					"start": {fmt.Sprint(end.Add(-time.Hour).Unix())}, "end": {fmt.Sprint(end.Unix())}}) {
					for _, v := range q.Values {
						add(key(q, "r", "demo_queue", output, v.time), v.value, combine)
					}
				}
			}
			for _, q := range sender.query(`{__name__=~"demo_(requests|classic|native).*"}[1h]`, end) {
				var before value
				for _, v := range slices.Concat(q.Values, q.Histograms) {
					growth := increase(before, v.value)
					closes := (v.time + step - 1) / step * step
					if before != nil {
						add(key(q, "c", q.Metric["__name__"], "increase", closes), growth, sum)
					}
					for ; closes <= end.UnixMilli(); closes += step {
						add(key(q, "c", q.Metric["__name__"], "total", closes), growth, sum)
					}
					before = v.value
				}
			}
		}
	}
	return want
}

// increase returns the growth between two samples. before is nil for the first one.
func increase(before, after value) value {
	growth := value{}
	if before == nil {
		return growth
	}
	maps.Copy(growth, after)
	for part, n := range before {
		growth[part] -= n
		if growth[part] < 0 && part != "sum" {
			return after
		}
	}
	return growth
}

// equal reports whether both values exist, and differ only by rounding.
func (v value) equal(want value) bool {
	equal := v != nil && want != nil
	for _, part := range slices.Concat(slices.Collect(maps.Keys(v)), slices.Collect(maps.Keys(want))) {
		equal = equal && math.Abs(v[part]-want[part]) <= 1e-9*max(1, math.Abs(want[part]))
	}
	return equal
}

func compare(t *testing.T, got, want map[result]value) {
	t.Helper()
	mistakes := 0
	all := maps.Clone(got)
	maps.Copy(all, want)
	for key := range all {
		g, w := got[key], want[key]
		if g.equal(w) {
			continue
		}
		mistakes++
		if mistakes <= 10 {
			t.Errorf("%s at %s is %v, want %v", key.series, time.UnixMilli(key.time).Format(time.TimeOnly), g, w)
		}
	}
	t.Logf("%d of %d results are wrong or missing", mistakes, len(want))
	if len(want) < 20 {
		t.Error("there are too few results")
	}
}
