package monitor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// rollupID identifies a metrics rollup in one task.
type rollupID struct {
	operator string
	task     plan.TaskID
}

// Rollups returns each rollup operator's latest figures, one entry per task in partition order.
func (m *Monitor) Rollups() map[string][]*rollupinfo.Figures {
	m.flow.mu.Lock()
	defer m.flow.mu.Unlock()
	all := map[string][]*rollupinfo.Figures{}
	byPartition := func(a, b rollupID) int { return cmp.Compare(a.task.Partition, b.task.Partition) }
	for _, id := range slices.SortedFunc(maps.Keys(m.flow.rollups), byPartition) {
		all[id.operator] = append(all[id.operator], m.flow.rollups[id])
	}
	return all
}

// rollupProblems reports metrics rollups that are held back by a lagging sender, and rules that look misconfigured.
func (m *Monitor) rollupProblems() (problems []status.Problem) {
	for operator, tasks := range m.Rollups() {
		var delayed rollupinfo.Figures
		for _, figures := range tasks {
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
			problems = append(problems, status.Problem{Kind: status.DelayedRollup, Subject: operator, Detail: delayed.Wait()})
		}
	}
	return problems
}

// rollupOverdue is how long a rule's next window may be overdue before that is a problem.
const rollupOverdue = 5 * time.Minute

// ruleProgress remembers when each rule last closed a window in each partition.
type ruleProgress map[rulePartition]closedWindow

type rulePartition struct {
	rollupID
	rule string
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
	for id, figures := range f.rollups {
		for _, rule := range figures.Rules {
			if rule.Closed <= 0 {
				continue
			}
			key := rulePartition{id, rule.Name}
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
	for id, figures := range m.flow.rollups {
		task := id.task.String()
		if figures.Series > 0 {
			to <- prometheus.MustNewConstMetric(resetsDesc, prometheus.CounterValue, float64(figures.Resets), id.operator, task)
		}
		for _, rule := range figures.Rules {
			if rule.Closed > 0 {
				to <- prometheus.MustNewConstMetric(resultAgeDesc, prometheus.GaugeValue, time.Since(time.UnixMilli(rule.Closed)).Seconds(), id.operator, rule.Name, task)
				to <- prometheus.MustNewConstMetric(windowDesc, prometheus.GaugeValue, float64(rule.Every)/1000, id.operator, rule.Name, task)
			}
		}
	}
}
