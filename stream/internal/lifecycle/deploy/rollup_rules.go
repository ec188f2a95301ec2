package deploy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// rollupRules compares the rules of the rollups that both plans have.
func (c *comparison) rollupRules() {
	for _, now := range c.new.Operators {
		was := c.old.Operator(now.Name)
		if was == nil {
			continue
		}
		tell := func(class Class, rule, format string, arguments ...any) {
			c.add(class, now.Name, "", "rule "+rule+" "+fmt.Sprintf(format, arguments...), "")
		}
		for _, rule := range now.Rules {
			if former := findFunc(was.Rules, hasName(rule.Name)); former == nil {
				tell(New, rule.Name, "is new: each of its results begins with its next complete window")
			} else {
				compareRule(&rule, former, tell)
			}
		}
		for _, rule := range was.Rules {
			if !slices.ContainsFunc(now.Rules, hasName(rule.Name)) {
				tell(Safe, rule.Name, "was removed: its results get stale markers, and only its totals get a last sample for the open windows")
			}
		}
	}
}

func compareRule(r, was *rollupinfo.Rule, tell func(class Class, rule, format string, arguments ...any)) {
	if r.Version != was.Version {
		change := "had " + was.Series + " and has " + r.Series
		if r.Series == was.Series {
			change = "relabels its input differently"
		}
		tell(Safe, r.Name, "%s: a group that gains or loses series keeps its total, and its other results resume with its next complete "+
			"window; all other groups continue", change)
	}
	if r.FromZero != was.FromZero {
		tell(Safe, r.Name, "treats the first values of new counters differently from now on")
	}
	if r.Relabeling != was.Relabeling {
		tell(Safe, r.Name, "relabels its results differently: they continue with their new labels, and the previous series get stale markers")
	}
	if added := namesBeyond(r, was); added != "" {
		tell(New, r.Name, "adds %s: new window lengths and a rule's first quantiles begin with their next complete window, and other results begin immediately", added)
	}
	if removed := namesBeyond(was, r); removed != "" {
		tell(Safe, r.Name, "no longer has %s: these series get stale markers", removed)
	}
}

// namesBeyond lists the results that r has and other lacks.
func namesBeyond(r, other *rollupinfo.Rule) string {
	var names []string
	for _, result := range r.Results {
		if !slices.Contains(other.Results, result) {
			names = append(names, result.Name+" ("+result.Meaning+")")
		}
	}
	return strings.Join(names, ", ")
}

// RewoundTime returns the event time up to which an app's rollups have written results, given its commits before a reset
// or restore. It returns 0 if the app has no rollup.
func RewoundTime(m *manifest.Manifest, from Commits) (time int64) {
	if !slices.ContainsFunc(m.Operators, func(o manifest.Operator) bool { return len(o.Rules) > 0 }) {
		return 0
	}
	for topic, partitions := range from {
		for _, c := range partitions {
			time = max(time, c.Checkpoint.Task.Rewound)
			if m.Repartition(topic) != nil { // skip input topics, which are ahead of the results
				time = max(time, c.Checkpoint.Task.StreamTime)
			}
		}
	}
	return max(time, checkpoint.RewoundUnknown)
}

func hasName(name string) func(rollupinfo.Rule) bool {
	return func(rule rollupinfo.Rule) bool { return rule.Name == name }
}
