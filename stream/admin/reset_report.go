package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
)

// ResetReport describes what a [Reset] does.
type ResetReport struct {
	App string `json:"app"`
	// Inputs are the partitions that the app reads, in order.
	Inputs []ResetInput `json:"inputs"`
	// Deleted are the internal topics of the app, which have its state.
	Deleted []string `json:"deleted"`
	// Unwritten are the deleted topics of sinks whose targets may not have all records yet.
	Unwritten []string `json:"unwritten,omitempty"`
	// Outputs get results a second time, such as "topic totals" and "sink orders". The cluster does not know the outputs of an
	// app that was just reset, so they are described as "all of its outputs".
	Outputs []string `json:"outputs,omitempty"`
	// Inexact has one sentence for each input that has lost records which stores or outputs depend on.
	Inexact []string `json:"inexact,omitempty"`
	// Sources names the app's sources. They keep their records and positions.
	Sources []string `json:"sources,omitempty"`
}

// ResetInput is a partition that an app reads.
type ResetInput struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// From is the committed offset, -1 if there is none. To is the new one.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Feeds are the operators whose state is computed from the topic. If there are any, it is read from its start.
	Feeds []string `json:"feeds,omitempty"`
	// Emptied are the stores that lose what they have computed from the partition. The app won't read those records again,
	// because they also feed a Permanent store.
	Emptied []string `json:"emptied,omitempty"`
	// Resized is set if the topic is known to have got more partitions. Its older records are still in the former ones.
	Resized bool `json:"resized,omitempty"`
	// Cut is set if a [Restore] has brought only the unread records of the partition to this cluster.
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
			warnings = append(warnings, fmt.Sprintf("if topic %s still has records from before it got more partitions, a key can be in two of its partitions, "+
				"and the state of %s will be wrong unless the program has a Repartition behind that source", in.Topic, strings.Join(in.Feeds, ", ")))
		}
	}
	warnings = append(warnings, r.lostHistory()...)
	for _, name := range r.Sources {
		warnings = append(warnings, fmt.Sprintf("topics %s and %s will stay, so earlier records won't reflect corrected input, new fields or new keys; %s",
			plan.FeedTopic(r.App, name), plan.PositionTopic(r.App, name), deploy.RereadAdvice(name)))
	}
	for _, name := range r.Unwritten {
		warnings = append(warnings, "the reset deletes records in "+name+" that may not have reached the target of the sink")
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
