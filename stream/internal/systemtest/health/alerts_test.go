package health_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/pause"
)

const (
	scrapeInterval = 5 * second
	// alertDelay is the time after which a problem's alert must be firing.
	alertDelay = 2*minute + 2*scrapeInterval
)

// alertCheck collects the metrics of apps. When the test ends, promtool evaluates the shipped alert rules against all of them.
type alertCheck struct {
	rules string
	tests strings.Builder
}

func newAlertCheck(t *testing.T) *alertCheck {
	rules, err := os.ReadFile("../../../../docs/operations/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	c := &alertCheck{rules: string(rules)}
	dir := t.TempDir()
	t.Cleanup(func() {
		promtool, err := exec.LookPath("promtool")
		if err != nil {
			t.Log("the alerts weren't checked, because promtool isn't installed")
			return
		}
		tests := fmt.Sprintf("rule_files: [rules.yaml]\nevaluation_interval: %v\ntests:\n%s", scrapeInterval, &c.tests)
		for name, content := range map[string]string{"rules.yaml": c.rules, "tests.yaml": tests} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if out, err := exec.Command(promtool, "test", "rules", filepath.Join(dir, "tests.yaml")).CombinedOutput(); err != nil {
			t.Errorf("promtool: %v\n%s", err, out)
		}
	})
	return c
}

// scraper records the series that the rules mention.
type scraper struct {
	check     *alertCheck
	rig       *rig
	processes []*prometheus.Registry
	stop      func()
	scrapes   int
	series    map[string][]string // one value for each scrape
}

// scrape starts scraping the rig's processes.
func (c *alertCheck) scrape(r *rig) *scraper {
	s := &scraper{check: c, rig: r, processes: append([]*prometheus.Registry{r.metrics}, r.laterMetrics...), series: map[string][]string{}}
	ctx, cancel := context.WithCancel(r.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for pause.For(ctx, scrapeInterval) {
			s.scrapeOnce()
		}
	})
	s.stop = func() { cancel(); running.Wait() }
	return s
}

func (s *scraper) scrapeOnce() {
	s.scrapes++
	for name, values := range s.series {
		s.series[name] = append(values, "stale")
	}
	for instance, registry := range s.processes {
		families, err := registry.Gather()
		if err != nil {
			s.rig.Error(err)
		}
		for _, family := range families {
			if !strings.Contains(s.check.rules, family.GetName()) {
				continue
			}
			for _, m := range family.Metric {
				labels := fmt.Sprintf(`instance="%d"`, instance)
				for _, l := range m.Label {
					if l.GetValue() != "" {
						labels += fmt.Sprintf(",%s=%q", l.GetName(), l.GetValue())
					}
				}
				name := family.GetName() + "{" + labels + "}"
				if s.series[name] == nil {
					s.series[name] = slices.Repeat([]string{"_"}, s.scrapes)
				}
				s.series[name][s.scrapes-1] = strconv.FormatFloat(m.GetGauge().GetValue(), 'f', -1, 64)
			}
		}
	}
}

// expect ends the scraping. There must now be an alert for each of the problems, and no other alert. Those that began recently may
// still be pending, but one must be firing.
func (s *scraper) expect(problems []shownProblem) {
	s.stop()
	s.scrapeOnce()
	w := &s.check.tests
	fmt.Fprintf(w, "  - name: %q\n    interval: %v\n    input_series:\n", s.rig.T.Name(), scrapeInterval)
	for name, values := range s.series {
		fmt.Fprintf(w, "      - {series: %q, values: %q}\n", name, strings.Join(values, " "))
	}
	var samples []string
	for _, p := range problems {
		labels := fmt.Sprintf("severity=%q,kind=%q", p.Severity, p.Kind)
		if p.Subject != "" {
			labels += fmt.Sprintf(",subject=%q", p.Subject)
		}
		samples = append(samples, fmt.Sprintf("{labels: %q, value: 1}", "{"+labels+"}"))
	}
	fmt.Fprintf(w, `    promql_expr_test:
      - {expr: 'group by (severity, kind, subject) (ALERTS)', eval_time: %[1]v, exp_samples: [%[2]s]}
      - {expr: 'group(ALERTS{alertstate="firing"}) or vector(0)', eval_time: %[1]v, exp_samples: [{labels: '{}', value: %[3]d}]}
`, time.Duration(s.scrapes-1)*scrapeInterval, strings.Join(samples, ", "), min(1, len(problems)))
}
