package reset

import (
	"cmp"
	"context"
	"slices"

	"github.com/leatlog/leat/stream/internal/lifecycle/downstream"
	"github.com/leatlog/leat/stream/report"
)

const downstreamRemedy = "start a version that writes to a new topic with --reset, and then point that app at the new topic and reset it too; " +
	"or, if both apps can be recomputed in full, first reset that app, and delete and recreate the topics in between"

// checkDownstream refuses a reset that would repeat calls, or make another app count results twice. It fills in
// [report.Reset.Downstream].
func (r *reset) checkDownstream(ctx context.Context) (err error) {
	var repeated []string
	for _, in := range r.report.Inputs {
		if mayRepeat(in) && !r.manifest.Continues(in.Topic) {
			repeated = append(repeated, in.Topic)
		}
	}
	rewrite := downstream.Rewrite{App: r.cfg.ID, Callers: cmp.Or(r.cfg.Next, r.manifest).Callers(repeated), Accepted: r.cfg.AcceptDuplicatesIn}
	hasOffsets := slices.ContainsFunc(r.report.Inputs, func(in report.ResetInput) bool { return in.From >= 0 })
	if !hasOffsets || len(r.report.Outputs) > 0 { // without offsets, nobody knows what the app has read
		rewrite.Topics = downstream.TopicsAmong(r.repeatedOutputs())
	}
	r.report.Downstream, err = rewrite.Check(ctx, r.cfg.Client, downstreamRemedy)
	return err
}

// repeatedOutputs returns the outputs that the app has written, and will write again if it rereads its input.
func (r *reset) repeatedOutputs() []string {
	var written []string
	for _, place := range r.lastingFormats.WrittenOutputs() {
		written = append(written, string(place))
	}
	switch {
	case r.cfg.Next != nil:
		return slices.DeleteFunc(r.cfg.Next.Outputs(), func(output string) bool { return !slices.Contains(written, output) })
	case r.hasPlan():
		return r.manifest.Outputs()
	}
	return written
}
