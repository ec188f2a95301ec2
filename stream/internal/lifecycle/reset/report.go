package reset

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/report"
)

// Report describes what a reset does.
type Report report.Reset

// mayRepeat reports whether the app may have processed some of the records that it will read. From may have expired,
// or have been deleted along with a predecessor of the topic.
func mayRepeat(in report.ResetInput) bool { return in.To < in.From || in.From < 0 }

// skipsBeginning reports whether the partition has had records that the app won't read after the reset.
func skipsBeginning(in report.ResetInput) bool { return in.To > 0 || in.Cut }

// ReadsAgain reports whether the app may read records that it has processed before.
func (r *Report) ReadsAgain() bool { return slices.ContainsFunc(r.Inputs, mayRepeat) }

// Warnings returns the consequences of the reset that a user should confirm, each as a sentence.
func (r *Report) Warnings() (warnings []string) {
	if len(r.Outputs) > 0 {
		warnings = append(warnings, "the app will write results again that it has written before, to "+strings.Join(r.Outputs, ", "))
	}
	if len(r.Corrected) > 0 {
		warnings = append(warnings, offline.DeletesRows(r.Corrected))
	}
	if len(r.Uncorrected) > 0 {
		warnings = append(warnings, offline.KeepsRows(r.Uncorrected))
	}
	for _, in := range r.Inputs {
		if len(in.Feeds) > 0 && skipsBeginning(in) {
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
	warnings = slices.Concat(warnings, r.lostHistory(), r.Downstream)
	for _, name := range r.Sources {
		warnings = append(warnings, fmt.Sprintf("topics %s and %s will stay, so earlier records won't reflect corrected input, new fields or new keys; %s",
			plan.FeedTopic(r.App, name), plan.PositionTopic(r.App, name), deploy.Reread(name)))
	}
	for _, name := range r.Unwritten {
		warnings = append(warnings, "the reset deletes records in "+name+" that may not have reached the sink's target")
	}
	if len(r.DeadLetters) > 0 && r.ReadsAgain() {
		warnings = append(warnings, "any dead letters in "+strings.Join(r.DeadLetters, ", ")+" whose input is read again will be discarded, "+
			"and records that still fail will cause new ones")
	}
	return slices.Compact(warnings)
}

// lostHistory describes [report.ResetInput.Emptied] and [report.Reset.Inexact], with one sentence per topic.
func (r *Report) lostHistory() (losses []string) {
	for _, in := range r.Inputs {
		if len(in.Emptied) > 0 {
			losses = append(losses, fmt.Sprintf("the stores %q can lose their history, because topic %s also feeds "+
				"a Permanent store and won't be read again", in.Emptied, in.Topic))
		}
	}
	return append(slices.Compact(losses), r.Inexact...)
}
