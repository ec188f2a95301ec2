package console

import (
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"go.yaml.in/yaml/v3"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

// startRollup starts the app "metrics" with a console that opens on it, and returns its receiver.
func startRollup(t *testing.T, options ...brokertest.Option) (*fixture, *metrics.Receiver) {
	address := brokertest.Start(t, append(options, brokertest.InMemoryDisk())...).Addr()
	f := fixtureWith(t, []string{address}, func(c *Console) { c.cfg.RollupApp = "metrics" })
	f.topic("samples", 2)
	f.topic("results", 1)
	every := []time.Duration{30 * time.Second}
	config := rollup.Config{Grace: 100 * time.Millisecond, Rules: []rollup.Rule{
		{Name: "job", Match: "http_requests_total", By: []string{"status"}, Every: every, Outputs: []rollup.Output{rollup.Rate}},
		{Name: "queues", Match: "queue_length", By: []string{"job"}, Every: every, Outputs: []rollup.Output{rollup.Last}},
	}}
	top := topology.New()
	samples := rollup.NewTopic("samples")
	rollup.Aggregate(top.From(samples), "rules", config).To(topology.NewTopic("results", serde.String, serde.JSON[rollup.Sample]()))
	app, _ := f.runApp("metrics", top)
	receiver, err := metrics.NewReceiver(app.Writer(samples), metrics.Config{Rollup: config})
	must(t, err)
	return f, receiver
}

// scrape returns the samples of a shop at a time. Those of the job billing are two minutes older.
func scrape(at time.Time, pods, paths int) (samples []rollup.Sample) {
	seconds := float64(at.UnixMilli()%864e5) / 1000
	add := func(name string, value float64, job string, pod int, pairs ...any) {
		labels := map[string]string{"job": job, "pod": fmt.Sprintf("%s-7d9f8-%03d", job, pod), "instance": fmt.Sprintf("10.0.%d.%d:8080", len(job), pod)}
		for pair := range slices.Chunk(pairs, 2) {
			labels[fmt.Sprint(pair[0])] = fmt.Sprint(pair[1])
		}
		s := rollup.Sample{Labels: rollup.NewLabels(name, labels), Time: at, Value: value}
		if job == "billing" {
			s.Time = at.Add(-2 * time.Minute)
		}
		samples = append(samples, s)
	}
	for pod := range pods {
		for path := range paths {
			for _, le := range []string{"0.1", "0.5", "1", "+Inf"} {
				add("http_request_duration_seconds_bucket", seconds, "shop", pod, "path", fmt.Sprint("/api/", path), "le", le)
			}
			add("http_requests_total", seconds+80*math.Sin(seconds/150), "shop", pod, "path", fmt.Sprint("/api/", path), "status", 200)
			add("http_requests_total", (seconds+50*math.Sin(seconds/60))/5000, "shop", pod, "path", fmt.Sprint("/api/", path), "status", 500)
		}
		add("go_gc_duration_seconds", 0.001, "shop", pod, "quantile", 0.5)
	}
	for user := range 3 * pods * paths {
		add("cart_items", 2, "cart", user%2, "user_id", user)
	}
	add("queue_length", 40+30*math.Sin(seconds/200), "billing", 0)
	return samples
}

func TestRollupShowsWhatToCut(t *testing.T) {
	t.Parallel()
	f, receiver := startRollup(t, brokertest.Set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
		brokertest.Set("allow.everyone.if.no.acl.found", "true"))
	ended := rollup.Sample{Labels: rollup.NewLabels("ended", nil), Time: time.Now(), Stale: true}
	must(t, receiver.Write(t.Context(), slices.Concat(scrape(time.Now().Add(-2*time.Minute), 5, 2), scrape(time.Now().Add(-time.Minute), 5, 2), []rollup.Sample{ended})...))
	var d rollupsData
	await.True(t, "the page has all series, and a rule has a result", func() bool {
		must(t, receiver.Write(t.Context(), scrape(time.Now(), 5, 2)...))
		d = get[rollupsData](f, "/apps/metrics/rollups")
		return d.Live == 96 && !d.Counting && d.Rules[1].HeldBy != "" && d.Rules[0].Out == 2 &&
			!slices.ContainsFunc(d.Senders, func(s senderRow) bool { return s.Job != "billing" && s.Delay > 50_000 })
	})
	var got []string
	for _, m := range d.Metrics {
		got = append(got, fmt.Sprint(m.Name, m.Rules, m.Series, m.Without, m.Remaining))
	}
	for _, s := range d.Senders {
		got = append(got, fmt.Sprintf("%s: %d instances, %d series, %d min", s.Job, s.Instances, s.Series, s.Delay/60_000))
	}
	want := []string{
		"http_request_duration_seconds_bucket[] 40 [instance pod] 8", "cart_items[] 30 [] 0", "http_requests_total[job] 20 [instance pod] 4",
		"go_gc_duration_seconds[] 5 [] 0", "queue_length[queues] 1 [] 0",
		"billing: 1 instances, 1 series, 2 min", "shop: 5 instances, 65 series, 0 min", "cart: 2 instances, 30 series, 0 min",
	}
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) || !strings.HasPrefix(d.Rules[1].HeldBy, "queue_length{") {
		t.Errorf("got %q, and the rule waits for %s", got, d.Rules[1].HeldBy)
	}
	f.until("/", "without: [instance, pod]")
	f.until("/overview", "<h1>Overview")
	f.until("/apps/metrics/results?match="+url.QueryEscape(`{status="500"}`), "<polyline")
	f.until("/apps/metrics/results?match=a+b", "is not a selector")

	_, err := client.Admin(f.client).CreateACLs(t.Context(), kadm.NewACLs().Allow("User:*").Topics("results").
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpWrite, kadm.OpDescribeConfigs))
	must(t, err)
	f.until("/api/apps/metrics", `"access": "figures"`)
	for _, prefix := range []string{"", "/api"} {
		for _, page := range []string{"", "/rollups"} {
			body := f.text(prefix + "/apps/metrics" + page)
			if slices.ContainsFunc([]string{"cart", "billing", "10.0.", "user_id"}, func(data string) bool { return strings.Contains(body, data) }) {
				t.Errorf("%s shows labels: %s", page, body)
			}
		}
		if status, body := f.send(prefix+"/apps/metrics/results", nil); status != http.StatusForbidden {
			t.Errorf("got %d: %s", status, body)
		}
	}
}

func TestRuleToCopyHasAnyName(t *testing.T) {
	taken := map[string]bool{}
	for _, name := range []string{"up", "a:b:", "a.b", "a-b", "null", "9", "it's \"x\" \\ #{}\n\x00é😀", strings.Repeat("x", rollupinfo.MaxMetricName)} {
		var file struct {
			Rules []struct {
				Name, Match, As string
				Without         []string
			}
		}
		must(t, yaml.Unmarshal([]byte("rules:\n"+ruleText(name, []string{"pod"}, taken)), &file))
		r := file.Rules[0]
		mistakes := rollup.Config{Rules: []rollup.Rule{{Name: r.Name, Match: r.Match, As: r.As, Every: []time.Duration{time.Minute}, Outputs: []rollup.Output{rollup.Total}}}}.Validate()
		if selector, _ := metric.ParseSelector(r.Match); mistakes != nil || selector.Name() != name || r.Without[0] != "pod" {
			t.Errorf("%q: got %q with the mistakes %v", name, r, mistakes)
		}
	}
	if !taken["cut_a_b_2"] {
		t.Errorf("two rules have the same name: %v", taken)
	}
}

func TestSuggestionsForCommonExporters(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const (
		node     = "job=node-exporter instance=node-$i pod=node-exporter-$i "
		cadvisor = "job=kubelet instance=10.0.0.$i node=node-$i namespace=shop pod=shop-$i-$v id=/kubepods/$i/$v name=$i$v image=shop "
		state    = "job=kube-state-metrics instance=10.0.1.1 namespace=shop pod=shop-$i uid=$i "
		otel     = "job=shop instance=$i k8s_pod_name=shop-$i "
	)
	// $i stands for four instances, and $v for eight values. So removing the label with $v would usually save the most.
	cases := map[string]struct{ labels, without string }{
		"node_cpu_seconds_total":                      {node + "cpu=0 mode=$v", "instance pod"},
		"node_filesystem_avail_bytes":                 {node + "mountpoint=$v", ""},
		"node_hwmon_temp_celsius":                     {node + "sensor=$v", ""},
		"node_boot_time_seconds":                      {node, ""},
		"go_gc_duration_seconds":                      {node + "quantile=0.$v", ""},
		"go_gc_duration_seconds_sum":                  {node, "instance pod"},
		"go_gc_duration_seconds_count":                {node, "instance pod"},
		"container_cpu_usage_seconds_total":           {cadvisor, ""},
		"container_last_seen":                         {cadvisor, ""},
		"kube_pod_info":                               {state, ""},
		"kube_pod_status_phase":                       {state + "phase=$v", ""},
		"kube_pod_container_status_restarts_total":    {state + "container=$v", "pod uid instance"},
		"http_server_request_duration_seconds_bucket": {otel + "le=$v", "instance k8s_pod_name"},
		"http_server_request_duration_seconds_count":  {otel, "instance k8s_pod_name"},
		"jvm_thread_count":                            {otel + "jvm_thread_state=$v", ""},
		"jvm_cpu_recent_utilization_ratio":            {otel, ""},
		"tokens_in_bucket":                            {otel, ""},
		"logins_total":                                {"job=shop user=$i$v", ""},
	}
	f, receiver := startRollup(t)
	now := time.Now()
	samples := map[rollup.Labels]rollup.Sample{}
	for name, c := range cases {
		for n := range 32 {
			pairs := map[string]string{}
			for pair := range strings.FieldsSeq(strings.NewReplacer("$i", fmt.Sprint(n/8), "$v", fmt.Sprint(n%8)).Replace(c.labels)) {
				label, value, _ := strings.Cut(pair, "=")
				pairs[label] = value
			}
			labels := rollup.NewLabels(name, pairs)
			samples[labels] = rollup.Sample{Labels: labels, Time: now, Value: 1}
		}
	}
	must(t, receiver.Write(t.Context(), slices.Collect(maps.Values(samples))...))
	var d rollupsData
	await.True(t, "the page has all series", func() bool {
		d = get[rollupsData](f, "/apps/metrics/rollups")
		return d.Live == int64(len(samples)) && !d.Counting && len(d.Metrics) == len(cases)
	})
	for _, m := range d.Metrics {
		want := cases[m.Name].without
		if strings.Join(m.Without, " ") != want || (m.Rule == "") == (m.NoRule == "") || len(m.Labels) == 0 {
			t.Errorf("got %+v, want the labels %q removed", m, want)
		}
	}
}

func TestScaleOfResults(t *testing.T) {
	for want, values := range map[string][2]float64{
		"[0.004 0.002 0]": {0.001, 0.0031}, "[10 -10 -30]": {-25, 7}, "[2 1 0]": {0, 0}, "[14,000 7,000 0]": {12_345, 9}, "[1e+308 0 -1e+308]": {-0.99e308, 0.99e308},
	} {
		c := resultsData{}.Chart([]rollupinfo.ResultPoint{{Time: 1, Value: values[0]}, {Time: 2, Value: values[1]}})
		if fmt.Sprint(c.Scale) != want || strings.ContainsAny(c.Line, "NI-") {
			t.Errorf("%v: got %v, want %s", values, c, want)
		}
	}
}

// newRollupShowcase starts a rollup with a quarter of an hour of samples.
func newRollupShowcase(t *testing.T) (*fixture, []showcase) {
	needBrowser(t)
	f, receiver := startRollup(t)
	f.console.refresh = 2 * time.Second
	var past []rollup.Sample
	for at := time.Now().Add(-15 * time.Minute); time.Since(at) > 0; at = at.Add(10 * time.Second) {
		past = append(past, slices.DeleteFunc(scrape(at, 40, 10), func(s rollup.Sample) bool {
			return s.Labels.Name() != "http_requests_total" && s.Labels.Name() != "queue_length"
		})...)
	}
	must(t, receiver.Write(t.Context(), past...))
	var sending sync.WaitGroup
	t.Cleanup(sending.Wait)
	sending.Go(func() {
		for pause.For(t.Context(), time.Second) {
			_ = receiver.Write(t.Context(), scrape(time.Now().Add(-400*time.Millisecond), 40, 10)...) // the end of the test interrupts it
		}
	})
	f.until("/api/apps/metrics/rollups", `"live_series": 3641`)
	f.until("/api/apps/metrics/results", `queue_length`)
	return f, []showcase{{"app-rollups", "/apps/metrics/rollups", "light"}, {"app-results", "/apps/metrics/results", ""}}
}
