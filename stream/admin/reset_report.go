package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
)

// ResetReport describes what a [Reset] does.
type ResetReport struct {
	App string `json:"app"`
	// Inputs are the partitions that the app reads, in order.
	Inputs []ResetInput `json:"inputs"`
	// Deleted lists the internal topics that hold the app's state.
	Deleted []string `json:"deleted"`
	// Unwritten lists the deleted sink topics whose records may not all have reached their targets.
	Unwritten []string `json:"unwritten,omitempty"`
	// Outputs lists the destinations that will receive duplicate results, such as "topic totals" and "sink orders". If
	// the app hasn't run since its last reset, its outputs are unknown, and the only entry is "all of its outputs".
	Outputs []string `json:"outputs,omitempty"`
	// Inexact explains which stores and outputs can't be recomputed exactly, because an input has lost records or
	// was removed.
	Inexact []string `json:"inexact,omitempty"`
	// Sources names the app's sources. They keep their records and positions.
	Sources []string `json:"sources,omitempty"`
}

// ResetInput describes how a reset affects one input partition.
type ResetInput struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// From is the committed offset before the reset, or -1 if there is none. To is the new offset.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Feeds lists the operators whose state is computed from the topic. If there are any, the topic is reread from the
	// beginning.
	Feeds []string `json:"feeds,omitempty"`
	// Emptied lists the stores that lose their data from this partition. The app won't reread the partition, because it
	// also feeds a Permanent store.
	Emptied []string `json:"emptied,omitempty"`
	// Resized is set if partitions have been added to the topic, so a key's older records may be in a different partition.
	Resized bool `json:"resized,omitempty"`
	// Cut is set if the partition lacks its older records, because [Restore] copied only the unread ones to this cluster.
	Cut bool `json:"cut,omitempty"`
}

// ReadsAgain reports whether the app will read records that it has processed before.
func (r *ResetReport) ReadsAgain() bool {
	return slices.ContainsFunc(r.Inputs, func(in ResetInput) bool { return in.To < in.From })
}

// Warnings returns the consequences of the reset that a user should confirm, each as a sentence.
func (r *ResetReport) Warnings() (warnings []string) {
	if len(r.Outputs) > 0 {
		warnings = append(warnings, "outdated results will stay in the outputs, and "+
			"the app will write results again that it has written before, to "+strings.Join(r.Outputs, ", "))
	}
	for _, in := range r.Inputs {
		if len(in.Feeds) > 0 && (in.To > 0 || in.Cut) {
			warnings = append(warnings, fmt.Sprintf("the state of %s will lack the first records of topic %s, "+
				"and windows that may be incomplete will be left out", strings.Join(in.Feeds, ", "), in.Topic))
		}
	}
	for _, in := range r.Inputs {
		if len(in.Feeds) > 0 && in.Resized {
			warnings = append(warnings, fmt.Sprintf("if topic %s still has records from before it got more partitions, "+
				"a key can be in two of its partitions, and the state of %s will be wrong unless the program has a Repartition "+
				"downstream of that source", in.Topic, strings.Join(in.Feeds, ", ")))
		}
	}
	warnings = append(warnings, r.lostHistory()...)
	for _, name := range r.Sources {
		warnings = append(warnings, fmt.Sprintf("topics %s and %s will stay, so earlier records won't reflect corrected input, new fields or new keys; %s",
			plan.FeedTopic(r.App, name), plan.PositionTopic(r.App, name), deploy.RereadAdvice(name)))
	}
	for _, name := range r.Unwritten {
		warnings = append(warnings, "the reset deletes records in "+name+" that may not have reached the sink's target")
	}
	return slices.Compact(warnings)
}

// lostHistory describes [ResetInput.Emptied] and [ResetReport.Inexact], with one sentence per topic.
func (r *ResetReport) lostHistory() (losses []string) {
	for _, in := range r.Inputs {
		if len(in.Emptied) > 0 {
			losses = append(losses, fmt.Sprintf("the stores %q can lose their history, because topic %s also feeds "+
				"a Permanent store and won't be read again", in.Emptied, in.Topic))
		}
	}
	return append(slices.Compact(losses), r.Inexact...)
}
