package monitor

import (
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// Rollups returns each rollup operator's latest figures, one entry per task in partition order.
func (m *Monitor) Rollups() map[string][]*rollupinfo.Figures {
	m.flow.mu.Lock()
	defer m.flow.mu.Unlock()
	all := map[string][]*rollupinfo.Figures{}
	for id, o := range m.flow.operators {
		for _, partition := range slices.Sorted(maps.Keys(o.rollups)) {
			all[id.name] = append(all[id.name], o.rollups[partition])
		}
	}
	return all
}

// rollupProblems reports metrics rollups that are held back by a lagging sender, and rules that look misconfigured.
func (f *flow) rollupProblems() (problems []status.Problem) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, o := range f.operators {
		var delayed rollupinfo.Figures
		for _, figures := range o.rollups {
			if figures.Delayed {
				delayed.Add(figures)
			}
			for _, rule := range figures.Rules {
				if rule.Unmatched {
					problems = append(problems, status.Problem{Kind: status.UnmatchedRule, Subject: rule.Name, Detail: rule.Doubt})
				} else if rule.Doubt != "" {
					problems = append(problems, status.Problem{Kind: status.DoubtfulRule, Subject: rule.Name, Detail: rule.Doubt})
				}
			}
		}
		if delayed.Delayed {
			problems = append(problems, status.Problem{Kind: status.DelayedRollup, Subject: id.name, Detail: delayed.Wait()})
		}
	}
	return problems
}

// rollupOverdue is how long a rule's next window may be overdue before that is a problem.
const rollupOverdue = 5 * time.Minute

// ruleProgress remembers when each rule last closed a window in each partition.
type ruleProgress map[rulePartition]closedWindow

type rulePartition struct {
	operator  operatorID
	rule      string
	partition int32
}

type closedWindow struct {
	endMS  int64
	seenAt time.Time
}

// stuckRules returns the rules that have stopped closing windows. A rule that works through a backlog has old results, but isn't stuck.
func (p *ruleProgress) stuckRules(now time.Time, f *flow) (problems []status.Problem) {
	f.mu.Lock()
	defer f.mu.Unlock()
	previous := *p
	current := ruleProgress{}
	for id, o := range f.operators {
		for partition, figures := range o.rollups {
			for _, rule := range figures.Rules {
				if rule.Closed <= 0 {
					continue
				}
				key := rulePartition{id, rule.Name, partition}
				last := previous[key]
				if last.endMS != rule.Closed {
					last = closedWindow{rule.Closed, now}
				}
				current[key] = last
				if now.Sub(last.seenAt) > time.Duration(rule.Every)*time.Millisecond+rollupOverdue {
					detail := "the rule's last window ended at " + plan.TimeText(rule.Closed)
					problems = append(problems, status.Problem{Kind: status.StuckTime, Subject: rule.Name, Count: 1, Detail: detail})
				}
			}
		}
	}
	*p = current
	return problems
}

// rollupMetrics has the metrics of rollups. It computes the ages at each scrape, so they also grow while a task is stuck.
type rollupMetrics struct{ flow *flow }

var (
	resultAgeDesc = prometheus.NewDesc("rollup_result_age_seconds", "Time since the end of a rollup rule's last closed window.",
		[]string{"operator", "rule", "task"}, nil)
	windowDesc = prometheus.NewDesc("rollup_window_seconds", "Length of a rollup rule's shortest window.", []string{"operator", "rule", "task"}, nil)
	resetsDesc = prometheus.NewDesc("rollup_counter_resets_total", "Number of counter resets in a rollup's input.", []string{"operator", "task"}, nil)
)

// Describe implements prometheus.Collector.
func (rollupMetrics) Describe(to chan<- *prometheus.Desc) {
	to <- resultAgeDesc
	to <- windowDesc
	to <- resetsDesc
}

// Collect implements prometheus.Collector.
func (m rollupMetrics) Collect(to chan<- prometheus.Metric) {
	m.flow.mu.Lock()
	defer m.flow.mu.Unlock()
	for id, o := range m.flow.operators {
		for partition, figures := range o.rollups {
			task := plan.TaskID{SubTopology: id.sub, Partition: partition}.String()
			if figures.Series > 0 {
				to <- prometheus.MustNewConstMetric(resetsDesc, prometheus.CounterValue, float64(figures.Resets), id.name, task)
			}
			for _, rule := range figures.Rules {
				if rule.Closed > 0 {
					to <- prometheus.MustNewConstMetric(resultAgeDesc, prometheus.GaugeValue, time.Since(time.UnixMilli(rule.Closed)).Seconds(), id.name, rule.Name, task)
					to <- prometheus.MustNewConstMetric(windowDesc, prometheus.GaugeValue, float64(rule.Every)/1000, id.name, rule.Name, task)
				}
			}
		}
	}
}
