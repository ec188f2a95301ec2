package rules

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// get returns the body of a page, or "" if there is none.
func get(url string) string {
	response, err := http.Get(url)
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return string(body)
}

// resultsOf returns the committed results of each series, without stale markers. It fails if they are not in order.
func resultsOf(t *testing.T, bootstrap string) map[string][]rollup.Sample {
	t.Helper()
	results := map[string][]rollup.Sample{}
	for r, err := range stream.Read(t.Context(), stream.Config{Bootstrap: []string{bootstrap}}, (&File{name: "rollup"}).results(), stream.UntilEnd()) {
		must(t, err)
		if earlier := results[r.Key]; len(earlier) > 0 && !r.Value.Time.After(earlier[len(earlier)-1].Time) {
			t.Fatalf("%+v follows %+v", r.Value, earlier[len(earlier)-1])
		}
		if !r.Value.Stale {
			results[r.Key] = append(results[r.Key], r.Value)
		}
	}
	return results
}

// writeSamples appends samples to a stopped rollup's topic.
func writeSamples(t *testing.T, bootstrap string, f *File, samples ...rollup.Sample) {
	t.Helper()
	writer, err := stream.NewWriter(stream.Config{Bootstrap: []string{bootstrap}}, f.samples())
	must(t, err)
	defer writer.Close()
	receiver, err := metrics.NewReceiver(writer, metrics.Config{})
	must(t, err)
	must(t, receiver.Write(t.Context(), samples...))
}

// awaitConsole waits until the console shows that the rule "kept" turns ten series into one.
func awaitConsole(t *testing.T, address string) {
	await.True(t, "the console shows the rule", func() bool {
		var page struct{ Rules []json.RawMessage }
		var first struct {
			Name    string
			In, Out int
			Labels  any
		}
		_ = json.Unmarshal([]byte(get("http://"+address+"/api/apps/rollup/rollups")), &page)
		return len(page.Rules) > 0 && json.Unmarshal(page.Rules[0], &first) == nil &&
			strings.HasPrefix(fmt.Sprint(first), "{kept 10 1 [map[kept:false name:i values:10] ")
	})
	var survey struct{ Metrics []struct{ Rule string } }
	await.True(t, "the console suggests a rule", func() bool {
		err := json.Unmarshal([]byte(get("http://"+address+"/api/apps/rollup/rollups")), &survey)
		return err == nil && len(survey.Metrics) > 0 && survey.Metrics[0].Rule != ""
	})
	_, err := parse("copied.yaml", []byte("rules:\n"+survey.Metrics[0].Rule), nil)
	must(t, err)
	if page := get("http://" + address); !strings.Contains(page, "Labels of kept") || !strings.Contains(page, "</html>") {
		t.Errorf("the page is %s", page)
	}
}

func TestChangedFile(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	address := brokertest.FreeAddress(t)
	console := brokertest.FreeAddress(t)
	dir := t.TempDir()
	start := time.Now().Add(-30 * time.Minute).Truncate(time.Minute)
	// run runs some rules, and sends ten counters that grow by one each second. It ends when the page has a text.
	run := func(rules string, from, to int, want ...string) {
		f, err := parse("rules.yaml", fmt.Appendf(nil, "receive: {listen: %q}\nwait: {grace: 100ms}\nrules:\n%s", address, rules), nil)
		must(t, err)
		p := f.Program()
		p.Args = []string{"--bootstrap", b.Addr(), "--data-dir", dir, "--http=", "--console", console}
		p.Stdout = t.Output()
		p.Stderr = io.Discard
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- p.Run(ctx) }()
		defer func() { cancel(); must(t, <-ended) }()
		sender := metrics.RemoteWrite("http://" + address + "/api/v1/write")
		await.True(t, "the results are on the page", func() bool {
			var batch sink.Batch[string, rollup.Sample]
			for i := range 10 {
				labels := rollup.NewLabels("x", map[string]string{"i": fmt.Sprint(i)})
				batch.Records = append(batch.Records, sink.Record[string, rollup.Sample]{
					Value: rollup.Sample{Labels: labels, Time: start.Add(time.Duration(from) * time.Second), Value: float64(from)}})
			}
			for pod := range 20 { // the console will suggest a rule for this metric
				r := batch.Records[0]
				r.Value.Labels = rollup.NewLabels("requests_total", map[string]string{"pod": fmt.Sprint(pod)})
				batch.Records = append(batch.Records, r)
			}
			if sender.Write(ctx, batch) == nil && from < to { // the last request is repeated, so that the grace passes
				from += 10
			}
			page := get("http://" + address + "/rollups")
			return !slices.ContainsFunc(want, func(line string) bool { return !strings.Contains(page, line) })
		})
		awaitConsole(t, console)
	}
	const kept = "- {name: kept, match: x, by: [], every: 1m, outputs: total}\n"
	run(kept+"- {name: changed, match: x, by: [i], every: 1m, outputs: total}\n", 10, 150, "kept:x:total1m 1100 ")
	run(kept+"- {name: changed, match: x, by: [], every: 1m, outputs: total}\n"+
		"- {name: added, match: x, by: [], every: [1m, 2m], outputs: count}\n"+
		"- {name: history, match: x, by: [], every: 1m, outputs: total, backfill: true}\n",
		160, 310, "kept:x:total1m 2900 ", "history:x:total1m 2900 ", "changed:x:total1m 1500 ",
		fmt.Sprint("added:x:count1m 60 ", start.Add(5*time.Minute).UnixMilli()))
	results := resultsOf(t, b.Addr())
	for series, want := range map[string]string{
		"kept:x:total1m{}":    "0:0 1:500 2:1100 3:1700 4:2300 5:2900 ",
		"history:x:total1m{}": "0:0 1:500 2:1100 3:1700 4:2300 5:2900 ",
		"changed:x:total1m{}": "2:0 3:300 4:900 5:1500 ", // the growth until the edit is in the former groups
		"added:x:count1m{}":   "4:60 5:60 ",
	} {
		got := ""
		for _, s := range results[series] {
			got += fmt.Sprintf("%v:%v ", s.Time.Sub(start).Round(time.Second).Minutes(), s.Value)
		}
		if got != want {
			t.Errorf("%s has %s, want %s", series, got, want)
		}
	}
	if slices.ContainsFunc(results["added:x:count2m{}"], func(s rollup.Sample) bool { return s.Value != 120 }) {
		t.Errorf("an incomplete window has a result: %v", results["added:x:count2m{}"])
	}
}

func TestSlowSenderAndDoubtfulRulesAreNamed(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	address := brokertest.FreeAddress(t)
	health := brokertest.FreeAddress(t)
	f, err := parse("rules.yaml", fmt.Appendf(nil, `
receive: {listen: %q}
wait: {grace: 100ms, silence: 2s}
rules:
- {name: r, match: x, every: 1m, outputs: last}
- {name: misspelled, match: xx, every: 1s, outputs: last}
- {name: grouped, match: 'x{i="fast"}', by: [i, pdo], every: 1s, outputs: last}
`, address), nil)
	must(t, err)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	defer log.Close()
	p := f.Program()
	queries := brokertest.FreeAddress(t)
	p.Args = []string{"--bootstrap", b.Addr(), "--data-dir", t.TempDir(), "--http", health, "--query-listen", queries, "--console="}
	p.Stdout = t.Output()
	p.Stderr = log
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	defer func() { cancel(); must(t, <-ended) }()
	sender := metrics.RemoteWrite("http://" + address + "/api/v1/write")
	await.True(t, "the log and the health name the series", func() bool {
		var batch sink.Batch[string, rollup.Sample]
		for name, behind := range map[string]time.Duration{"fast": 0, "slow": 30 * time.Minute} {
			s := rollup.Sample{Labels: rollup.NewLabels("x", map[string]string{"i": name}), Time: time.Now().Add(-behind)}
			batch.Records = append(batch.Records, sink.Record[string, rollup.Sample]{Value: s})
		}
		_ = sender.Write(ctx, batch) // it fails until the port is open
		lines, _ := os.ReadFile(log.Name())
		problems := get("http://" + queries + "/health")
		lacks := func(want string) bool { return !strings.Contains(problems, want) }
		const slowSender = `a group of rule r waits for x{i=\"slow\"}`
		return strings.Contains(string(lines), slowSender) && !slices.ContainsFunc([]string{slowSender, "no series matches xx", "has the label pdo"}, lacks) &&
			strings.Contains(get("http://"+health+"/metrics"), `leat_stream_rollup_result_age_seconds{app="rollup",operator="rules",rule="r",task="1_0"}`)
	})
}

// Forty counters in ten groups grow by one each second. Samples for the former partitions are unread at the rescale.
func TestRescaleAndMove(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	cluster := brokertest.Start(t, brokertest.InMemoryDisk()).Addr()
	address := brokertest.FreeAddress(t)
	dir := t.TempDir()
	f, err := parse("rules.yaml", fmt.Appendf(nil, `
receive: {listen: %q}
samples: {partitions: 2}
wait: {grace: 100ms}
rules: {name: r, match: x, by: [group], every: [1m, 2m], outputs: [total, count, series]}
`, address), nil)
	must(t, err)
	start := time.Now().Add(-30 * time.Minute).Truncate(2 * time.Minute)
	samples := func(from, to int) (all []rollup.Sample) {
		for at := from; at <= to; at += 10 {
			for i := range 40 {
				labels := rollup.NewLabels("x", map[string]string{"group": fmt.Sprint(i % 10), "i": fmt.Sprint(i)})
				all = append(all, rollup.Sample{Labels: labels, Time: start.Add(time.Duration(at) * time.Second), Value: float64(at)})
			}
		}
		return all
	}
	command := func(ctx context.Context, arguments ...string) error {
		p := f.Program()
		p.Args = append([]string{"--bootstrap", cluster, "--data-dir", dir, "--http=", "--console="}, arguments...)
		p.Stdout = io.Discard
		p.Stderr = t.Output()
		return p.Run(ctx)
	}
	run := func(from, to int, arguments ...string) {
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- command(ctx, arguments...) }()
		defer func() { cancel(); must(t, <-ended) }()
		var batch sink.Batch[string, rollup.Sample]
		for _, s := range samples(from, to) {
			batch.Records = append(batch.Records, sink.Record[string, rollup.Sample]{Value: s})
		}
		await.True(t, "all groups have the last window", func() bool {
			_ = metrics.RemoteWrite("http://"+address+"/api/v1/write").Write(ctx, batch) // it fails until the port is open
			page := get("http://" + address + "/rollups")
			for group := range 10 { // the longer window has the same total, so it is not enough to count the values
				if !strings.Contains(page, fmt.Sprintf(`r:x:total1m{group="%d"} %d `, group, 4*(to/60*60))) {
					return len(ended) > 0
				}
			}
			return true
		})
	}
	run(0, 90)

	writeSamples(t, cluster, f, samples(100, 150)...)
	c, err := client.New(client.Config{Bootstrap: []string{cluster}})
	must(t, err)
	defer c.Close()
	_, err = client.Admin(c).UpdatePartitions(t.Context(), 6, "rollup-samples")
	must(t, err)
	run(160, 270, "--rescale", "6")
	results := resultsOf(t, cluster)

	savepoint := filepath.Join(t.TempDir(), "savepoint")
	must(t, command(t.Context(), "--save", savepoint, "--retire"))
	cluster, dir = brokertest.Start(t, brokertest.InMemoryDisk()).Addr(), t.TempDir()
	must(t, command(t.Context(), "--restore", savepoint, "--yes"))
	run(280, 370)
	for series, later := range resultsOf(t, cluster) {
		results[series] = append(results[series], later...)
	}
	for name, want := range map[string]string{
		"total1m": "0 0 240 480 720 960 1200 1440 ", "count1m": "24 24 24 24 24 24 ", "series1m": "4 4 4 4 4 4 ", "count2m": "48 48 48 ",
	} {
		for group := range 10 {
			got := ""
			for _, s := range results[fmt.Sprintf(`r:x:%s{group="%d"}`, name, group)] {
				got += fmt.Sprint(s.Value, " ")
			}
			if got != want {
				t.Errorf("%s of group %d is %s, want %s", name, group, got, want)
			}
		}
	}
}

func TestWhatWouldGiveWrongResultsIsRefused(t *testing.T) {
	const rule = "send: {remote_write: {url: 'http://localhost/'}}\nrules: {name: r, match: x, by: [], every: 1m, outputs: total, "
	if _, err := parse("rules.yaml", []byte(rule+"as: '{metric}', keep_input: true}"), nil); !strings.Contains(fmt.Sprint(err), "would be doubled") {
		t.Errorf("the error is %v", err)
	}
	f, err := parse("rules.yaml", []byte(rule+"backfill: true}"), nil)
	must(t, err)
	var warnings strings.Builder
	must(t, f.CheckOptions([]string{"--data-dir", "save", "--reset"}, &warnings))
	if !strings.Contains(warnings.String(), "does not apply to rules with backfill") {
		t.Errorf("the warnings are %q", &warnings)
	}
	if err := f.CheckOptions([]string{"--rescale=8"}, &warnings); !strings.Contains(fmt.Sprint(err), "remove its backfill key") {
		t.Errorf("the error is %v", err)
	}
	if _, err := parse("rules.yaml", []byte(rule+"as: '{metric}', backfill: true}"), nil); !strings.Contains(fmt.Sprint(err), "mixed with them") {
		t.Errorf("the error is %v", err)
	}
}

// The server keeps the samples that it has received. It would treat a lower total as a counter reset, and count the
// whole value as growth.
func TestRewoundTotalsInventNoGrowth(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for _, c := range []struct {
		name string
		// resumes is the second at which the samples go on. want has the seconds and values that the server gets afterwards.
		resumes int
		want    string
	}{
		{"reset", 400, "360:0 420:60 480:120 540:180 600:240 660:300 "},
		{"restore", 400, "360:0 420:60 480:120 540:180 600:240 660:300 "},
		{"restore without the cluster", 400, "540:0 600:60 660:120 "},
		{"restore unread samples without the cluster", 400, "540:0 600:60 660:120 "},
		{"move", 160, "180:170 240:230 300:290 360:350 420:410 480:470 540:530 600:590 660:650 "},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			cluster := brokertest.Start(t, brokertest.InMemoryDisk()).Addr()
			address := brokertest.FreeAddress(t)
			dir := t.TempDir()
			f, err := parse("rules.yaml", fmt.Appendf(nil, `
receive: {listen: %q}
samples: {partitions: 2}
wait: {grace: 100ms}
rules: {name: r, match: x, by: [], every: 1m, outputs: total}
`, address), nil)
			must(t, err)
			start := time.Now().Add(-30 * time.Minute).Truncate(time.Minute)
			savepoint := filepath.Join(t.TempDir(), "savepoint")
			command := func(ctx context.Context, arguments ...string) error {
				p := f.Program()
				p.Args = append([]string{"--bootstrap", cluster, "--data-dir", dir, "--http=", "--console="}, arguments...)
				p.Stdout = io.Discard
				p.Stderr = t.Output()
				return p.Run(ctx)
			}
			// run sends a counter that grows by one each second, until its last complete window has a result.
			run := func(from, to int, arguments ...string) {
				ctx, cancel := context.WithCancel(t.Context())
				ended := make(chan error, 1)
				go func() { ended <- command(ctx, arguments...) }()
				defer func() { cancel(); must(t, <-ended) }()
				last := fmt.Sprintf(" %d\n", start.Add(time.Duration(to/60)*time.Minute).UnixMilli())
				await.True(t, "the last window has a result", func() bool {
					sample := rollup.Sample{Labels: rollup.NewLabels("x", nil), Time: start.Add(time.Duration(from) * time.Second), Value: float64(from)}
					batch := sink.Batch[string, rollup.Sample]{Records: []sink.Record[string, rollup.Sample]{{Value: sample}}}
					if metrics.RemoteWrite("http://"+address+"/api/v1/write").Write(ctx, batch) == nil && from < to {
						from += 10
						return false
					}
					return len(ended) > 0 || (from == to && strings.Contains(get("http://"+address+"/rollups"), last))
				})
			}
			run(10, 150)
			if strings.Contains(c.name, "unread samples") {
				writeSamples(t, cluster, f, rollup.Sample{Labels: rollup.NewLabels("x", nil), Time: start.Add(155 * time.Second), Value: 155})
			}
			must(t, command(t.Context(), "--save", savepoint))
			if c.resumes > 160 {
				run(160, c.resumes-10)
			}
			had := len(resultsOf(t, cluster)["r:x:total1m{}"])
			if c.name != "reset" && c.name != "restore" {
				cluster = brokertest.Start(t, brokertest.InMemoryDisk()).Addr()
				dir = t.TempDir()
				had = 0
			}
			if c.name == "reset" {
				run(c.resumes, 670, "--reset", "--yes")
			} else {
				must(t, command(t.Context(), "--restore", savepoint, "--yes"))
				run(c.resumes, 670)
			}
			got := ""
			for _, s := range resultsOf(t, cluster)["r:x:total1m{}"][had:] {
				got += fmt.Sprintf("%d:%v ", int(s.Time.Sub(start).Seconds()), s.Value)
			}
			if got != c.want {
				t.Errorf("the server gets %s, want %s", got, c.want)
			}
		})
	}
}
