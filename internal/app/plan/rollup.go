package plan

import (
	"cmp"
	"math"
	"slices"
)

// RollupFigures describe the series of a metrics rollup. Those of several tasks add up.
type RollupFigures struct {
	// Series is the number of series in memory, including those that no rule selects.
	Series int64 `json:"series"`
	// Resets is the number of resets of counters since the operator was opened.
	Resets int64 `json:"resets,omitempty"`
	// HeldRule is the rule whose windows are furthest behind. They wait for the series HeldBy, whose last sample has the time HeldAt.
	// HeldBy is empty if the task knows only that some sender is behind. Delayed is set if HeldAt is far behind the newest sample.
	HeldRule string        `json:"held_rule,omitempty"`
	HeldBy   string        `json:"held_by,omitempty"`
	HeldAt   int64         `json:"held_at_ms,omitempty"`
	Delayed  bool          `json:"delayed,omitempty"`
	Rules    []RuleFigures `json:"rules"`
}

// RuleFigures describe one rule of a rollup. Times are in milliseconds since the Unix epoch.
type RuleFigures struct {
	Name string `json:"name"`
	// Text is a description for people.
	Text string `json:"text"`
	// In and Out are the numbers of series in the last window.
	In  int64 `json:"in"`
	Out int64 `json:"out"`
	// Written is the end of the last window with results, or 0. Windows that begin before Since lack samples and have no results.
	Written int64 `json:"written_ms"`
	Since   int64 `json:"since_ms"`
	// Closed is the end of the last closed window, with or without results, or 0. Every is the length of the shortest windows.
	Closed int64 `json:"closed_ms,omitempty"`
	Every  int64 `json:"every_ms,omitempty"`
	// Doubt says why the rule may not do what its author wants, or is "".
	Doubt  string         `json:"doubt,omitempty"`
	Labels []LabelFigures `json:"labels,omitempty"`
}

// LabelFigures estimate the number of values that a label has in the input of a rule, from the smallest hashes of the values
// (Bar-Yossef et al., 2002). That is exact up to 127 values, and has a standard error of 9 % beyond.
type LabelFigures struct {
	Name string `json:"name"`
	// Kept is set if the results have the label.
	Kept   bool     `json:"kept"`
	Hashes []uint32 `json:"hashes"`
}

const keptHashes = 128

// KeptLabels is the number of labels that remain in a sum of figures: those with the most values.
const KeptLabels = 16

// Add adds the hash of a value.
func (l *LabelFigures) Add(hash uint32) {
	if len(l.Hashes) >= keptHashes && hash >= l.Hashes[keptHashes-1] {
		return
	}
	if i, found := slices.BinarySearch(l.Hashes, hash); !found {
		l.Hashes = slices.Insert(l.Hashes[:min(len(l.Hashes), keptHashes-1)], i, hash)
	}
}

// Values returns the estimated number of values.
func (l *LabelFigures) Values() int64 {
	if len(l.Hashes) < keptHashes {
		return int64(len(l.Hashes))
	}
	return (keptHashes - 1) * math.MaxUint32 / max(1, int64(l.Hashes[keptHashes-1]))
}

// Wait describes for whom the windows wait.
func (f *RollupFigures) Wait() string {
	return "the windows of rule " + f.HeldRule + " wait for " + cmp.Or(f.HeldBy, "a sender") + ", whose samples have only reached " + TimeText(f.HeldAt)
}

// Add adds the figures of another task. The result shares no memory with them.
func (f *RollupFigures) Add(other *RollupFigures) {
	f.Series, f.Resets = f.Series+other.Series, f.Resets+other.Resets
	if other.HeldAt != 0 && (f.HeldAt == 0 || other.HeldAt < f.HeldAt || other.HeldAt == f.HeldAt && f.HeldBy == "") {
		f.HeldRule, f.HeldBy, f.HeldAt, f.Delayed = other.HeldRule, other.HeldBy, other.HeldAt, other.Delayed
	}
	for _, rule := range other.Rules {
		i := slices.IndexFunc(f.Rules, func(r RuleFigures) bool { return r.Name == rule.Name })
		if i < 0 {
			i, f.Rules = len(f.Rules), append(f.Rules, RuleFigures{Name: rule.Name, Text: rule.Text})
		}
		f.Rules[i].add(&rule)
	}
}

func (r *RuleFigures) add(other *RuleFigures) {
	r.In, r.Out, r.Written, r.Since = r.In+other.In, r.Out+other.Out, max(r.Written, other.Written), max(r.Since, other.Since)
	r.Closed, r.Every, r.Doubt = max(r.Closed, other.Closed), max(r.Every, other.Every), cmp.Or(r.Doubt, other.Doubt)
	for _, label := range other.Labels {
		i := slices.IndexFunc(r.Labels, func(l LabelFigures) bool { return l.Name == label.Name })
		if i < 0 {
			i, r.Labels = len(r.Labels), append(r.Labels, LabelFigures{Name: label.Name, Kept: label.Kept})
		}
		for _, hash := range label.Hashes {
			r.Labels[i].Add(hash)
		}
	}
	slices.SortFunc(r.Labels, func(a, b LabelFigures) int {
		return cmp.Or(cmp.Compare(b.Values(), a.Values()), cmp.Compare(a.Name, b.Name))
	})
	r.Labels = r.Labels[:min(len(r.Labels), KeptLabels)]
}
