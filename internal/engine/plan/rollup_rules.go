package plan

import (
	"fmt"
	"slices"
	"strings"
)

// RollupRule describes a rule of a metrics rollup, so that a comparison can say what an edit will do. No edit is refused, because the
// operator adapts its state.
type RollupRule struct {
	Name string `json:"name"`
	// Series describes the groups for people. Version differs if the group of a series can.
	Series  string `json:"series"`
	Version string `json:"version"`
	// Relabeling differs if that of the results does.
	Relabeling string         `json:"relabeling,omitempty"`
	FromZero   bool           `json:"from_zero,omitempty"`
	Results    []RollupResult `json:"results"`
}

// RollupResult is one kind of results of a rule.
type RollupResult struct {
	// Name can contain {metric}. Meaning has the output and the length of the window.
	Name    string `json:"name"`
	Meaning string `json:"meaning"`
}

func (r RollupRule) name() string { return r.Name }

// rollupRules compares the rules of the rollups that both plans have.
func (c *comparison) rollupRules() {
	for _, now := range c.new.Operators {
		was := find(c.old.Operators, now.Name)
		if was == nil {
			continue
		}
		tell := func(class Class, rule, format string, arguments ...any) {
			c.add(class, now.Name, "", "rule "+rule+" "+fmt.Sprintf(format, arguments...), "")
		}
		for _, rule := range now.Rules {
			if former := find(was.Rules, rule.Name); former == nil {
				tell(New, rule.Name, "is new: each of its results begins with its next complete window")
			} else {
				rule.compare(former, tell)
			}
		}
		for _, rule := range was.Rules {
			if find(now.Rules, rule.Name) == nil {
				tell(Safe, rule.Name, "was removed: its results get stale markers, and only its totals get a last sample for the open windows")
			}
		}
	}
}

func (r *RollupRule) compare(was *RollupRule, tell func(class Class, rule, format string, arguments ...any)) {
	if r.Version != was.Version {
		change := "had " + was.Series + " and has " + r.Series
		if r.Series == was.Series {
			change = "relabels its input differently"
		}
		tell(Safe, r.Name, "%s: a group that gains or loses series keeps its total, and has its other results again from its next complete "+
			"window; all other groups continue", change)
	}
	if r.FromZero != was.FromZero {
		tell(Safe, r.Name, "treats the first values of new counters differently from now on")
	}
	if r.Relabeling != was.Relabeling {
		tell(Safe, r.Name, "relabels its results differently: they continue with their new labels, and the former series get stale markers")
	}
	if added := r.namesBeyond(was); added != "" {
		tell(New, r.Name, "adds %s: a new length of windows and the first quantiles begin with their next complete window, and others at once", added)
	}
	if removed := was.namesBeyond(r); removed != "" {
		tell(Safe, r.Name, "no longer has %s: these series get stale markers", removed)
	}
}

// namesBeyond lists the results that another rule lacks.
func (r *RollupRule) namesBeyond(other *RollupRule) string {
	var names []string
	for _, result := range r.Results {
		if !slices.Contains(other.Results, result) {
			names = append(names, result.Name+" ("+result.Meaning+")")
		}
	}
	return strings.Join(names, ", ")
}

// Rewound returns [CommitMetadata.Rewound] for an app that is taken back from some commits. It is 0 unless the app has a rollup.
func (m *Manifest) Rewound(from Commits) (time int64) {
	if !slices.ContainsFunc(m.Operators, func(o ManifestOperator) bool { return len(o.Rules) > 0 }) {
		return 0
	}
	for topic, partitions := range from {
		for _, c := range partitions {
			if time = max(time, c.Metadata.Rewound); find(m.Repartitions, topic) != nil { // inputs are further than the results
				time = max(time, c.Metadata.StreamTime)
			}
		}
	}
	return max(time, m.ResetFrom, 1)
}
