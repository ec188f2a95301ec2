package brokertest_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
)

const alertRulesFile = "../../docs/operations/broker-alerts.yaml"

func alertRules(t *testing.T) string {
	text, err := os.ReadFile(alertRulesFile)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// monitor evaluates the shipped alert rules on the metrics of real brokers, in virtual time. It repeats a scrape once per
// virtual minute, and has promtool replay the whole history. The rules therefore run unchanged, with their waiting times.
type monitor struct {
	t       *testing.T
	rules   string
	targets []string // admin addresses
	history []scrape // one for each minute
	fired   map[string]bool
}

// scrape maps series to their values.
type scrape map[string]string

// scrapePause keeps a waiting test from using a whole processor.
const scrapePause = 300 * time.Millisecond

// settleMinutes is longer than any rule waits before it fires.
const settleMinutes = 25

// scrape returns the series that the rules use, with the labels that Prometheus would add.
func (m *monitor) scrape() scrape {
	values := scrape{}
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for _, target := range m.targets {
		response, err := client.Get("http://" + target + "/metrics")
		if err != nil {
			continue // the node is down
		}
		body, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || response.StatusCode != http.StatusOK {
			m.t.Fatalf("scrape %s: %v: %s", target, err, body)
		}
		for line := range strings.SplitSeq(string(body), "\n") {
			series, value, _ := strings.Cut(line, " ")
			name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{")
			if strings.HasPrefix(name, "leat_") && strings.Contains(m.rules, name) {
				values[fmt.Sprintf(`%s{job="kafka",instance=%q,%s}`, name, target, labels)] = value
			}
		}
	}
	return values
}

// hold returns the history after a scrape has stayed the same for some minutes.
func (m *monitor) hold(s scrape, minutes int) []scrape {
	return slices.Concat(m.history, slices.Repeat([]scrape{s}, minutes))
}

// elapse lets the brokers stay as they are for some minutes.
func (m *monitor) elapse(minutes int) { m.history = m.hold(m.scrape(), minutes) }

// missScrape lets a minute pass in which Prometheus reaches no node.
func (m *monitor) missScrape() { m.history = m.hold(scrape{}, 1) }

// awaitSeries waits until a series of a metric has a value.
func (m *monitor) awaitSeries(metric, want string) {
	m.t.Helper()
	m.awaitValue(metric, "is "+want, func(value string) bool { return value == want })
}

// awaitChange waits until a series of a metric has a value other than the previous one, and returns that value.
func (m *monitor) awaitChange(metric, previous string) string {
	m.t.Helper()
	return m.awaitValue(metric, "changes", func(value string) bool { return value != previous })
}

func (m *monitor) awaitValue(metric, condition string, matches func(string) bool) (found string) {
	m.t.Helper()
	await.True(m.t, metric+" "+condition, func() bool {
		for series, value := range m.scrape() {
			if strings.HasPrefix(series, metric+"{") && matches(value) {
				found = value
				return true
			}
		}
		time.Sleep(scrapePause)
		return false
	})
	return found
}

// expect waits until the brokers reach a state that fires exactly these alerts if it lasts, and leaves none pending. Each
// alert must fire as often as it is named.
func (m *monitor) expect(alerts ...string) {
	m.t.Helper()
	m.expectAfter(settleMinutes, alerts...)
}

func (m *monitor) expectAfter(minutes int, alerts ...string) {
	m.t.Helper()
	var previous scrape
	var mismatch error
	for deadline := time.Now().Add(await.Timeout); time.Now().Before(deadline); time.Sleep(scrapePause) {
		current := m.scrape()
		if previous != nil && maps.Equal(current, previous) {
			continue
		}
		previous = current
		history := m.hold(current, minutes)
		mismatch = m.evaluate(history, "ALERTS", alerts)
		if mismatch == nil {
			m.history = history
			for _, alert := range alerts {
				m.fired[alert] = true
			}
			return
		}
	}
	m.t.Fatalf("%v\nthe last scrape: %v", mismatch, previous)
}

// expectNoneEverFired checks the whole history.
func (m *monitor) expectNoneEverFired() {
	m.t.Helper()
	if err := m.evaluate(m.history, `count_over_time(ALERTS{alertstate="firing"}[1d])`, nil); err != nil {
		m.t.Fatal(err)
	}
}

// evaluate returns an error unless a query for alerts finds exactly the firing ones at the end of a history.
func (m *monitor) evaluate(history []scrape, query string, firing []string) error {
	type object = map[string]any
	counts := map[string]int{}
	for _, alert := range firing {
		counts[alert]++
	}
	var input, want []object
	for alert, n := range counts {
		want = append(want, object{"labels": fmt.Sprintf(`{alertname=%q,alertstate="firing"}`, alert), "value": n})
	}
	for series, values := range timelines(history) {
		input = append(input, object{"series": series, "values": strings.Join(values, " ")})
	}
	rules, err := filepath.Abs(alertRulesFile)
	if err != nil {
		m.t.Fatal(err)
	}
	check := object{"expr": "count by (alertname, alertstate) (" + query + ")", "eval_time": fmt.Sprint(len(history)-1, "m"), "exp_samples": want}
	text, err := json.Marshal(object{"rule_files": []string{rules}, "evaluation_interval": "1m",
		"tests": []object{{"interval": "1m", "input_series": input, "promql_expr_test": []object{check}}}})
	if err != nil {
		m.t.Fatal(err)
	}
	promtool := exec.CommandContext(m.t.Context(), "promtool", "test", "rules", "/dev/stdin")
	promtool.Stdin = bytes.NewReader(text)
	if out, err := promtool.CombinedOutput(); err != nil {
		return fmt.Errorf("promtool: %w\n%s", err, out)
	}
	return nil
}

// timelines returns each series' values over time. As in Prometheus, a series is stale when a scrape lacks it. A
// timestamp is translated to the virtual time of the first scrape that has it.
func timelines(history []scrape) map[string][]string {
	lines := map[string][]string{}
	virtual := map[string]string{}
	for minute, s := range history {
		for series, value := range s {
			if lines[series] == nil {
				lines[series] = slices.Repeat([]string{"stale"}, len(history))
			}
			if strings.Contains(series, "_timestamp_seconds{") {
				if virtual[value] == "" {
					virtual[value] = fmt.Sprint(minute * 60)
				}
				value = virtual[value]
			}
			lines[series][minute] = value
		}
	}
	return lines
}
