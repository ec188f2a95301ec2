package rollupinfo

import (
	"cmp"
	"slices"
	"time"
)

// Figures describe the series of a metrics rollup. Those of several tasks add up.
type Figures struct {
	// Series is the number of series in memory, including those that no rule selects.
	Series int64 `json:"series"`
	// Resets is the number of resets of counters since the operator was opened.
	Resets int64 `json:"resets,omitempty"`
	// HeldBy is the series that is furthest behind, HeldAt the time of its last sample, and HeldRule a rule in which it holds a group.
	// They are empty if no series is behind. Delayed is set if HeldAt is far behind the newest sample.
	HeldRule string        `json:"held_rule,omitempty"`
	HeldBy   string        `json:"held_by,omitempty"`
	HeldAt   int64         `json:"held_at_ms,omitempty"`
	Delayed  bool          `json:"delayed,omitempty"`
	Rules    []RuleFigures `json:"rules"`

	// These reach into one task, and are safe for concurrent use. Each is nil in a sum, and in the stage that cannot answer it.
	//
	// Survey returns the last survey of the task or nil, and asks it for another one. Results returns the recent results that match a selector,
	// or any if that is empty. Times are in milliseconds since the Unix epoch.
	Survey  func(now int64) *Survey                         `json:"-"`
	Results func(now int64, match string) (*Results, error) `json:"-"`
}

// RuleFigures describe one rule of a rollup. Times are in milliseconds since the Unix epoch.
type RuleFigures struct {
	Name string `json:"name"`
	// Text is a description for people.
	Text string `json:"text"`
	// In and Out are the numbers of live series in its input and in its results.
	In  int64 `json:"in"`
	Out int64 `json:"out"`
	// Written is the end of the last window with results, or 0. Windows that begin before Since lack samples and have no results.
	Written int64 `json:"written_ms"`
	Since   int64 `json:"since_ms"`
	// Closed is the end of the last window that the groups without a hold have closed, or 0. Every is the length of the shortest windows.
	Closed int64 `json:"closed_ms,omitempty"`
	Every  int64 `json:"every_ms,omitempty"`
	// HeldBy and HeldAt are like those of Figures, for this rule.
	HeldBy string `json:"held_by,omitempty"`
	HeldAt int64  `json:"held_at_ms,omitempty"`
	// Doubt says why the rule may not do what its author wants, or is "".
	Doubt string `json:"doubt,omitempty"`
	// Unmatched is set if the doubt is only that no series matches, which is normal for some rules.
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

// KeptLabels is the number of labels that remain in a sum of figures: those with the most values.
const KeptLabels = 16

// Wait describes for whom the windows wait.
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
