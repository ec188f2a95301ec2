package reset

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// planCorrections records which keyed outputs the app will correct, and spares the topics that it needs for that.
func (r *reset) planCorrections(ctx context.Context, topics map[string]*client.Topic, committed plantopic.Offsets) error {
	if !r.hasPlan() {
		return nil
	}
	outputs, err := offline.KeyedOutputs(ctx, r.cfg.Client, r.manifest, topics)
	if err != nil {
		return err
	}
	// If an input isn't read again, the table won't get its rows back.
	r.corrected = slices.DeleteFunc(outputs, func(o deploy.KeyedOutput) bool { return slices.ContainsFunc(o.Inputs, r.manifest.Continues) })
	ids := map[string][16]byte{}
	if r.basis.Unfinished.Kind != transition.Restore { // otherwise the changelogs may already be those of the savepoint
		for _, name := range r.report.Deleted {
			ids[name] = topics[name].ID
		}
	}
	deploy.Rewind(r.manifest, r.corrected, committed.ByTopic(), ids)
	r.lastingFormats = r.manifest.LastingFormats()
	copies := r.manifest.WrittenRowTopics()
	r.report.Deleted = slices.DeleteFunc(r.report.Deleted, func(name string) bool { return slices.Contains(copies, name) })
	r.report.Corrected = offline.LosingRows(r.corrected)
	r.report.Uncorrected = deploy.UncorrectableOutputs(r.manifest, r.report.Outputs, r.report.Corrected)
	return client.CheckScope(ctx, client.OnTopics(kmsg.ACLOperationWrite, copies...)...)
}

// findLastCopies adds the keyed outputs whose input is gone to [report.Reset.Inexact]. gaps are the stores and outputs that
// can't be recomputed exactly. Windows whose input has expired or was replaced keep their results, so they need no consent.
func (r *reset) findLastCopies(gaps []deploy.Gap, topics map[string]*client.Topic) {
	for _, o := range r.corrected {
		isGone := func(topic string) bool {
			now := topics[topic]
			wasReplaced := now == nil || slices.Contains(o.FormerInputs, topic) || plantopic.RanWithOther(r.manifest, topic, now.ID)
			isWrong := func(gap deploy.Gap) bool { return gap.Operator == o.Operator && gap.Topic == topic }
			mayLackRecords := wasReplaced && !o.HasWindows && !r.manifest.ReadsEvents(topic) // an import has verified the events
			return mayLackRecords || slices.ContainsFunc(gaps, isWrong)
		}
		inputs := slices.Concat(o.Inputs, o.FormerInputs)
		if i := slices.IndexFunc(inputs, isGone); i >= 0 {
			r.report.Inexact = append(r.report.Inexact, offline.LastCopy(o.Name, inputs[i]))
		}
	}
}
