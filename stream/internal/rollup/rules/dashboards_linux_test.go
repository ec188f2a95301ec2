package rules

import (
	"fmt"
	"maps"
	"math"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/topology/rollup"
)

// The times of [TestDashboardsInPrometheus] are in seconds since its first sample.
const (
	scrapeSeconds, windowSeconds = 15, 30
	// closingSeconds is what the default settings add before a result appears. The test has a shorter grace, and adds it to its clock.
	closingSeconds = 20
	// delaySeconds is the delay in the guide.
	delaySeconds = windowSeconds + scrapeSeconds + closingSeconds
	// The graphs begin when the longest range is full.
	firstSecond, lastSecond = 360, 1440
)

// panel is a query of a dashboard. It is also an alert if it has a threshold.
type panel struct {
	query     string
	threshold float64
}

var panels = []panel{
	{`sum(rate(http_requests_total[5m]))`, 0},
	{`sum by (service) (rate(http_requests_total[2m]))`, 0},
	{`sum without (pod, instance) (rate(http_requests_total[5m]))`, 0},
	{`sum(rate(http_requests_total{service="web"}[5m]))`, 50},
	{`sum(rate(http_requests_total{service="batch"}[2m]))`, 0},
	{`sum by (status) (increase(http_requests_total[5m]))`, 0},
	{`sum(increase(http_requests_total{status=~"5.."}[5m]))`, 1},
	{`sum(rate(http_duration_seconds_bucket{le="1"}[2m]))`, 0},
	{`sum(rate(http_requests_total{status=~"5.."}[2m])) / sum(rate(http_requests_total[2m]))`, 0},
	{`sum by (service) (rate(http_requests_total{status="500"}[5m])) / sum by (service) (rate(http_requests_total[5m]))`, 0.05},
	{`sum by (service) (rate(http_duration_seconds_sum[5m])) / sum by (service) (rate(http_duration_seconds_count[5m]))`, 0},
	{`sum(rate(http_duration_seconds_bucket{le="1"}[5m])) / sum(rate(http_duration_seconds_count[5m]))`, 0},
	{`histogram_quantile(0.5, sum by (le, service) (rate(http_duration_seconds_bucket[2m])))`, 0},
	{`histogram_quantile(0.9, sum by (le) (rate(http_duration_seconds_bucket{service="web"}[5m])))`, 2},
	{`sum(process_resident_memory_bytes)`, 0},
	{`sum by (service) (process_resident_memory_bytes) / 2^20`, 1200},
	{`sum by (service) (http_in_flight)`, 0},
	{`up`, 0},
	{`topk(2, rate(process_cpu_seconds_total[1m]))`, 0},
	{`max by (service) (queue_length)`, 1000},
}

// dashboardRules has the rules of the guide. The edit gives a rule one more metric, and adds a rule for a metric that passes through.
func dashboardRules(store *server, edited bool) string {
	var metric, rule string
	if edited {
		metric = "|jobs_total"
		rule = "- {name: added, match: queue_length, by: [], every: 30s, outputs: max, keep_input: true}"
	}
	return fmt.Sprintf(`wait: {grace: 100ms, silence: 10m}
send: {pass_through: true, remote_write: {url: "http://%s/api/v1/write"}}
rules:
- {name: counters, match: '{__name__=~"http_.*_(total|bucket|sum|count)%s"}', without: [pod, instance], every: 30s, outputs: total, as: '{metric}', from_zero: true}
- {name: gauges, match: '{__name__=~"process_resident_memory_bytes|http_in_flight"}', without: [pod, instance], every: 30s, outputs: last, as: '{metric}'}
%s`, store.address, metric, rule)
}

// isRolledUp reports whether a query or a name has a metric that does not pass through.
var isRolledUp = regexp.MustCompile("http_|process_resident").MatchString

// TestDashboardsInPrometheus checks the section "Keep your dashboards" of the guide. One Prometheus gets raw samples, one gets them through two
// processes, and a third has what the pods have really counted. The samples have past times, so the speed of the machine changes no result.
func TestDashboardsInPrometheus(t *testing.T) {
	needPrometheus(t)
	t.Parallel()
	f := newFleet(time.Now().Add(-30 * time.Minute).Truncate(time.Minute))
	raw := newPrometheus(t, "raw", "{}").start()
	truth := newPrometheus(t, "truth", "{}").start()
	store := newPrometheus(t, "store", "{}").start()
	must(t, raw.send(slices.Concat(f.scrapes...)...))
	must(t, truth.send(f.counted...))
	var expected []expectation
	for _, p := range panels {
		expected = append(expected, f.expect(p, raw, truth))
	}

	b := brokertest.Start(t)
	processes := []*server{startRollup(t, "process 0", b.Addr(), dashboardRules(store, false)), startRollup(t, "process 1", b.Addr(), dashboardRules(store, false))}
	kill := func(p *server) { p.Kill(); p.start() }
	events := map[int]func(){
		510:  func() { kill(processes[0]) },
		600:  func() { processes[0].reload(dashboardRules(store, true)) },
		720:  func() { processes[1].reload(dashboardRules(store, true)) },
		810:  func() { kill(processes[1]) },
		1110: func() { rescale(t, b.Addr(), processes) },
		1290: func() { kill(processes[0]) },
	}
	for round, samples := range f.scrapes {
		second := (round + 1) * scrapeSeconds
		to := processes[round%2]
		await.True(t, "the receiver takes the samples", func() bool { return to.send(samples...) == nil })
		if event := events[second]; event != nil {
			event()
		}
		// The window that has ended one scrape ago must close without later samples. Wait for that shortly before each event, so that
		// the event meets work in progress, and when an alert is due.
		end := second - scrapeSeconds
		due := slices.DeleteFunc(slices.Clone(expected), func(e expectation) bool { return e.due != end })
		if len(due) > 0 || events[end+2*windowSeconds] != nil || end == lastSecond {
			f.awaitWindow(end, to, store)
		}
		// In a live system, the store would hold exactly this data from this window's arrival until the next one's.
		for _, e := range due {
			for _, now := range []int{second + closingSeconds, end + delaySeconds} {
				if alert := fmt.Sprint(e.query, " > ", e.threshold); len(store.query(alert, f.at(now))) == 0 {
					t.Errorf("%s is due at second %d, but does not fire at %d", alert, end, now)
				}
			}
		}
	}

	// The tolerance is only for the time at which growth shows. None may be lost, and what passes through must be complete.
	awaitEqual(t, f.totals, func() map[result]value {
		return byResult(store.query(`{__name__=~"http_.*_(total|bucket|sum|count)"}[1h]`, f.at(lastSecond)))
	})
	const passing = `{__name__=~"up|process_cpu_seconds_total|queue_length"}[1h]`
	awaitEqual(t, byResult(raw.query(passing, f.at(lastSecond))), func() map[result]value { return byResult(store.query(passing, f.at(lastSecond))) })
	await.True(t, "the added rule has results", func() bool { return len(store.query("added:queue_length:max30s", f.at(lastSecond))) == 1 })
	for _, e := range expected {
		e.check(t, f, f.graph(store, e.query))
	}
}

// reload replaces the rules of a process.
func (s *server) reload(rules string) {
	s.writeRules(rules)
	s.Signal(syscall.SIGHUP)
	await.True(s.t, s.Name+" has reloaded", func() bool {
		log, _ := os.ReadFile(s.Log)
		return strings.Contains(string(log), "reloaded")
	})
}

func rescale(t *testing.T, bootstrap string, processes []*server) {
	for _, p := range processes {
		_, err := p.Stop()
		must(t, err)
	}
	c, err := client.New(client.Config{Bootstrap: []string{bootstrap}})
	must(t, err)
	defer c.Close()
	_, err = client.Admin(c).UpdatePartitions(t.Context(), 6, "rollup-samples", "rollup-pass")
	must(t, err)
	for _, p := range processes {
		usual := p.Command
		p.Command = func() *exec.Cmd {
			cmd := usual()
			cmd.Args = append(cmd.Args, "--rescale", "6")
			return cmd
		}
		p.start()
	}
}

// fleet has the samples of some pods.
type fleet struct {
	start time.Time
	// scrapes has the samples of each scrape interval. counted has the true growth of each group, every five seconds.
	scrapes [][]rollup.Sample
	counted []rollup.Sample
	// totals has the growth that the scrapes have shown until the end of each window.
	totals map[result]value
}

func (f *fleet) at(second int) time.Time { return f.start.Add(time.Duration(second) * time.Second) }

// pod runs from one second until another. Its process can restart, and one of its scrapes can fail.
type pod struct {
	service                  string
	from, to, restart, fails int
}

// work returns the growth of the counters of a pod in a second. A pod gets no requests just before it stops, because no scrape would show them.
func (p pod) work(second int) map[rollup.Labels]float64 {
	requests := 20.0
	errors := 0.0
	slow := 0.0
	aboutToRestart := second <= p.restart && second > p.restart-scrapeSeconds
	switch {
	case second <= scrapeSeconds || second > p.to-scrapeSeconds || aboutToRestart:
		requests = 0
	case p.service == "api" && second > 787:
		errors = 5
	case p.service == "web" && second > 1003:
		requests, slow = 60, 36
	case p.service == "web" && second > 892:
		requests = 60
	}
	growth := map[rollup.Labels]float64{}
	add := func(name, label, value string, n float64) {
		growth[rollup.NewLabels(name, map[string]string{"service": p.service, label: value})] = n
	}
	add("http_requests_total", "status", "200", requests-errors)
	if errors > 0 { // the series appears with the first error
		add("http_requests_total", "status", "500", errors)
	}
	fast := requests - slow
	if p.service != "batch" {
		for bound, n := range map[string]float64{"0.1": fast * 3 / 4, "1": fast, "2.5": fast + slow/2, "10": requests, "+Inf": requests} {
			add("http_duration_seconds_bucket", "le", bound, n)
		}
		add("http_duration_seconds_count", "le", "", requests)
		add("http_duration_seconds_sum", "le", "", fast/8+3*slow)
	}
	return growth
}

// newFleet simulates a rolling update with crashes and errors, a rush that makes a service slow, and a job that comes and goes.
func newFleet(start time.Time) *fleet {
	const ever = 2 * lastSecond
	f := &fleet{start: start, scrapes: make([][]rollup.Sample, lastSecond/scrapeSeconds+1), totals: map[result]value{}}
	counted, scraped := map[rollup.Labels][]float64{}, map[rollup.Labels][]float64{} // the growth of each group in each second
	note := func(in map[rollup.Labels][]float64, group rollup.Labels, second int, growth float64) {
		if in[group] == nil {
			in[group] = make([]float64, ever)
		}
		in[group][second] += growth
	}
	for number, p := range []pod{{"api", 0, ever, 500, 0}, {"api", 0, 600, 0, 0}, {"api", 0, 690, 0, 0}, {"api", 571, ever, 1100, 0}, {"api", 655, ever, 0, 0},
		{"web", 0, ever, 0, 0}, {"web", 0, ever, 0, 950}, {"batch", 722, 1020, 0, 0}} {
		counters := map[rollup.Labels]float64{}
		unseen := map[rollup.Labels]float64{}
		shown := map[rollup.Labels]float64{}
		for second := p.from + 1; second < min(p.to, lastSecond)+scrapeSeconds; second++ {
			if second == p.restart {
				clear(counters)
			}
			for group, n := range p.work(second) {
				counters[group] += n
				unseen[group] += n
				if second == 1 {
					counters[group] = 1e6 // the pod is older than the rollup
				}
				note(counted, group, second, n)
			}
			if second%scrapeSeconds != 1+number*5%14 {
				continue
			}
			gauge := func(name string) rollup.Labels {
				return rollup.NewLabels(name, map[string]string{"service": p.service})
			}
			page := map[rollup.Labels]float64{}
			if second <= p.to && (second > p.fails || second <= p.fails-scrapeSeconds) {
				page = maps.Clone(counters)
				page[gauge("up")] = 1
				page[gauge("http_in_flight")] = float64(second % 17)
				page[gauge("queue_length")] = float64(second - number)
				page[gauge("process_resident_memory_bytes")] = float64((200 + (second-p.from)/3) << 20)
				page[gauge("process_cpu_seconds_total")] = float64(second * (number + 1))
				for group := range counters {
					note(scraped, group, second, unseen[group])
					f.totals[result{group.String(), f.at((second/windowSeconds + 1) * windowSeconds).UnixMilli()}] = nil
				}
				clear(unseen)
			} else if second <= p.to {
				page[gauge("up")] = 0
			}
			maps.Copy(shown, page)
			for group := range shown {
				labels := group.With("pod", fmt.Sprint(p.service, "-", number)).With("instance", fmt.Sprint("10.0.0.", number))
				n, exists := page[group]
				round := &f.scrapes[second/scrapeSeconds]
				*round = append(*round, rollup.Sample{Labels: labels, Time: f.at(second), Value: n, Stale: !exists})
			}
			shown = page
		}
	}
	for group := range counted {
		var all, seen float64
		for second := range lastSecond + 1 {
			all, seen = all+counted[group][second], seen+scraped[group][second]
			if second%5 == 0 {
				f.counted = append(f.counted, rollup.Sample{Labels: group, Time: f.at(second), Value: all})
			}
			key := result{group.String(), f.at(second).UnixMilli()}
			if _, exists := f.totals[key]; exists {
				f.totals[key] = value{"": seen}
			}
		}
	}
	maps.DeleteFunc(f.totals, func(_ result, v value) bool { return v == nil })
	return f
}

// awaitWindow waits until the store has all results of a window, and the samples that have passed through by then.
func (f *fleet) awaitWindow(end int, process, store *server) {
	want := map[result]bool{}
	for _, s := range f.scrapes[end/scrapeSeconds-1] {
		if isRolledUp(s.Labels.Name()) {
			s.Labels = s.Labels.With("pod", "").With("instance", "")
			s.Time = f.at(end)
		}
		if !s.Stale {
			want[result{s.Labels.String(), s.Time.UnixMilli()}] = true
		}
	}
	// Repeated samples let the grace pass sooner than an idle receiver does.
	repeated := slices.DeleteFunc(slices.Clone(f.scrapes[end/scrapeSeconds]), func(s rollup.Sample) bool { return !isRolledUp(s.Labels.Name()) })
	await.True(store.t, fmt.Sprint("the store has the window that ends at second ", end), func() bool {
		time.Sleep(100 * time.Millisecond)
		_ = process.send(repeated...)
		for key := range byResult(store.query(`{service!=""}[15s]`, f.at(end))) {
			delete(want, key)
		}
		return len(want) == 0
	})
}

// graph returns the values of a query every five seconds.
func (f *fleet) graph(s *server, query string) map[result]value {
	return byResult(s.ask("query_range", url.Values{"query": {query}, "step": {"5"},
		"start": {fmt.Sprint(f.at(firstSecond).Unix())}, "end": {fmt.Sprint(f.at(lastSecond).Unix())}}))
}

// expectation has what a panel shows without Leat.
type expectation struct {
	panel
	// counted is nil unless the query is about growth, which PromQL can miss in raw samples.
	raw, counted map[result]value
	// bounds returns the tolerance around a point of one of these graphs.
	bounds func(graph map[result]value, key result) (low, high float64)
	// due is the first end of a window at which the threshold is exceeded by more than the tolerance, or -1.
	due int
}

var rangeOfQuery = regexp.MustCompile(`\[(\d)m\]`)

// expect derives the tolerance of a panel as the guide does.
//
// A total has the growth until the last scrape before the end of its window. So a rate over totals is the mean over a span that lacks
// at most a window and a scrape interval of the range. The true rate in that part is between zero and its peak.
func (f *fleet) expect(p panel, raw, truth *server) expectation {
	const shift = windowSeconds + scrapeSeconds
	e := expectation{panel: p, raw: f.graph(raw, p.query), due: -1}
	live := func(result) float64 { return 0 } // what a rate lacks at the present
	switch minutes := rangeOfQuery.FindStringSubmatch(p.query); {
	case !isRolledUp(p.query):
		e.bounds = func(g map[result]value, key result) (_, _ float64) { return g[key][""], g[key][""] }
	case minutes == nil:
		e.bounds = func(g map[result]value, key result) (_, _ float64) {
			key.time -= key.time % (windowSeconds * 1000)
			return g[key][""], g[key][""]
		}
	case strings.HasPrefix(p.query, "histogram_quantile"): // a small error of its rates can move it to another bucket
		e.counted = f.graph(truth, p.query)
		e.bounds = func(g map[result]value, key result) (low, high float64) {
			low, high = math.Inf(1), math.Inf(-1)
			for at := key.time - shift*1000; at <= key.time+shift*1000; at += 5000 {
				if v := g[result{key.series, at}]; v != nil {
					low, high = min(low, v[""]), max(high, v[""])
				}
			}
			return low, high
		}
	default:
		seconds, short := 60*int(minutes[1][0]-'0'), rangeOfQuery.ReplaceAllString(p.query, "[10s]")
		if strings.Contains(p.query, "increase") {
			short = fmt.Sprint(short, " * ", seconds/10)
		}
		peaks := f.graph(truth, fmt.Sprintf("max_over_time((%s)[%ds:5s]) / %d", short, seconds+scrapeSeconds, seconds))
		e.counted = f.graph(truth, p.query)
		e.bounds = func(g map[result]value, key result) (_, _ float64) {
			return g[key][""] - shift*peaks[key][""], g[key][""] + shift*peaks[key][""]
		}
		if !strings.Contains(p.query, " / ") {
			live = func(key result) float64 { return delaySeconds * peaks[key][""] }
		}
	}
	if p.threshold == 0 {
		return e
	}
	for key := range e.raw {
		second := int(key.time-f.start.UnixMilli()) / 1000
		low, _ := e.bounds(e.raw, key)
		fires := second%windowSeconds == 0 && low-live(key) > p.threshold
		if fires && (e.due < 0 || second < e.due) {
			e.due = second
		}
	}
	if e.due <= firstSecond {
		raw.t.Fatalf("the alert on %s is always or never due", p.query)
	}
	return e
}

// check compares the graph from the store with the expected one. A point of a rate that is missing counts as 0.
func (e expectation) check(t *testing.T, f *fleet, got map[result]value) {
	want := e.raw
	if e.counted != nil {
		want = e.counted
	}
	all := maps.Clone(got)
	maps.Copy(all, e.raw)
	var mistakes int
	var top, fromRaw, fromWanted, rawFromWanted float64
	for key := range all {
		n := got[key][""]
		fits := func(graph map[result]value) bool {
			low, high := e.bounds(graph, key)
			return n >= low-1e-9*math.Abs(low) && n <= high+1e-9*math.Abs(high)
		}
		// The raw samples decide too, wherever PromQL finds the true growth in them.
		r, w := e.raw[key][""], want[key][""]
		if !fits(want) || (math.Abs(r-w) <= 1e-9*w && !fits(e.raw)) {
			low, high := e.bounds(want, key)
			if mistakes < 3 {
				t.Errorf("%s: %s is %v at second %d, want %v to %v; raw samples give %v", e.query, key.series, n, (key.time-f.start.UnixMilli())/1000, low, high, r)
			}
			mistakes++
		}
		top = max(top, w)
		fromRaw = max(fromRaw, math.Abs(n-r))
		fromWanted = max(fromWanted, math.Abs(n-w))
		rawFromWanted = max(rawFromWanted, math.Abs(r-w))
	}
	if top == 0 {
		t.Errorf("%s shows nothing", e.query)
	}
	t.Logf("differs by up to %4.1f%% of its top from raw, and %4.1f%% from the truth (raw: %4.1f%%): %s", 100*fromRaw/top, 100*fromWanted/top, 100*rawFromWanted/top, e.query)
}
