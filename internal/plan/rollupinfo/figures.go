package rollupinfo

import (
	"cmp"
	"slices"
	"time"
)

// Figures holds statistics about a metrics rollup's series. Use Add to combine the figures of several tasks.
type Figures struct {
	// Series is the number of series in memory, including those that no rule selects.
	Series int64 `json:"series"`
	// Resets is the number of resets of counters since the operator was opened.
	Resets int64 `json:"resets,omitempty"`
	// HeldBy is the series that is furthest behind, and HeldAt is the time of its last sample. HeldRule names a rule
	// whose results are waiting for that series. All three are empty if no series is behind. Delayed is set if HeldAt is
	// far behind the newest sample.
	HeldRule string        `json:"held_rule,omitempty"`
	HeldBy   string        `json:"held_by,omitempty"`
	HeldAt   int64         `json:"held_at_ms,omitempty"`
	Delayed  bool          `json:"delayed,omitempty"`
	Rules    []RuleFigures `json:"rules"`

	// Survey and Results query a single task, and are safe for concurrent use. They are nil in combined figures, and in a
	// rollup stage that lacks the data.
	//
	// Survey returns the task's latest survey, if any, and requests a new one. Results returns the recent results that
	// match a selector. An empty selector matches everything. Times are in milliseconds since the Unix epoch.
	Survey  func(now int64) *Survey                         `json:"-"`
	Results func(now int64, match string) (*Results, error) `json:"-"`
}

// RuleFigures describe one rule of a rollup. Times are in milliseconds since the Unix epoch.
type RuleFigures struct {
	Name string `json:"name"`
	// Text is a human-readable description of the rule.
	Text string `json:"text"`
	// In and Out are the numbers of live series in its input and in its results.
	In  int64 `json:"in"`
	Out int64 `json:"out"`
	// Written is the end of the last window with results, or 0. Windows that begin before Since lack samples and have no results.
	Written int64 `json:"written_ms"`
	Since   int64 `json:"since_ms"`
	// Closed is the end of the last closed window, or 0. It ignores groups that are waiting for a slow series. Every is
	// the length of the shortest window.
	Closed int64 `json:"closed_ms,omitempty"`
	Every  int64 `json:"every_ms,omitempty"`
	// HeldBy is the slowest series that this rule is waiting for, and HeldAt is the time of its last sample.
	HeldBy string `json:"held_by,omitempty"`
	HeldAt int64  `json:"held_at_ms,omitempty"`
	// Doubt says why the rule may not do what its author wants, or is "".
	Doubt string `json:"doubt,omitempty"`
	// Unmatched is set if Doubt only says that the rule matches no series, which is normal for some rules.
	Unmatched bool           `json:"unmatched,omitempty"`
	Labels    []LabelFigures `json:"labels,omitempty"`
}

// LabelFigures estimate the number of values that a label has in the input of a rule.
type LabelFigures struct {
	Name string `json:"name"`
	// Kept is set if the results have the label.
	Kept   bool   `json:"kept"`
	Hashes Sketch `json:"hashes"`
}

// KeptLabels limits the number of labels in combined figures. The labels with the most values are kept.
const KeptLabels = 16

// Wait describes the series that is keeping windows open.
func (f *Figures) Wait() string {
	reached := time.UnixMilli(f.HeldAt).UTC().Format(time.RFC3339Nano)
	return "a group of rule " + f.HeldRule + " waits for " + f.HeldBy + ", whose samples have only reached " + reached
}

// Add adds the figures of another task. The result shares no memory with them.
func (f *Figures) Add(other *Figures) {
	f.Series += other.Series
	f.Resets += other.Resets
	takesPrecedence := f.HeldAt == 0 || other.HeldAt < f.HeldAt
	if other.HeldAt != 0 && takesPrecedence {
		f.HeldRule = other.HeldRule
		f.HeldBy = other.HeldBy
		f.HeldAt = other.HeldAt
		f.Delayed = other.Delayed
	}
	for _, rule := range other.Rules {
		i := slices.IndexFunc(f.Rules, func(r RuleFigures) bool { return r.Name == rule.Name })
		if i < 0 {
			i = len(f.Rules)
			f.Rules = append(f.Rules, RuleFigures{Name: rule.Name, Text: rule.Text})
		}
		f.Rules[i].add(&rule)
	}
}

func (r *RuleFigures) add(other *RuleFigures) {
	r.In += other.In
	r.Out += other.Out
	r.Written = max(r.Written, other.Written)
	r.Since = max(r.Since, other.Since)
	r.Closed = max(r.Closed, other.Closed)
	r.Every = max(r.Every, other.Every)
	if r.Doubt == "" {
		r.Doubt = other.Doubt
		r.Unmatched = other.Unmatched
	}
	takesPrecedence := r.HeldAt == 0 || other.HeldAt < r.HeldAt
	if other.HeldAt != 0 && takesPrecedence {
		r.HeldBy = other.HeldBy
		r.HeldAt = other.HeldAt
	}
	for _, label := range other.Labels {
		i := slices.IndexFunc(r.Labels, func(l LabelFigures) bool { return l.Name == label.Name })
		if i < 0 {
			i = len(r.Labels)
			r.Labels = append(r.Labels, LabelFigures{Name: label.Name, Kept: label.Kept})
		}
		r.Labels[i].Hashes = r.Labels[i].Hashes.With(label.Hashes)
	}
	slices.SortFunc(r.Labels, func(a, b LabelFigures) int {
		return cmp.Or(cmp.Compare(b.Hashes.Count(), a.Hashes.Count()), cmp.Compare(a.Name, b.Name))
	})
	r.Labels = r.Labels[:min(len(r.Labels), KeptLabels)]
}
