package reset

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// findInexact fills in [report.Reset.Inexact].
func (r *reset) findInexact(ctx context.Context, topics map[string]*client.Topic, committed plantopic.Offsets) error {
	if !r.hasPlan() {
		return nil
	}
	var reread []string
	starts := plan.Offsets{}
	for _, in := range r.report.Inputs {
		if len(in.Feeds) > 0 {
			starts[in.Topic] = append(starts[in.Topic], in.To)
		}
		mayBeForgotten := in.From < 0 && !r.manifest.Continues(in.Topic) // the app may have read it, but its offset has expired
		if len(in.Feeds) > 0 || in.To < in.From || mayBeForgotten {
			reread = append(reread, in.Topic)
		}
	}
	reread = slices.Compact(reread)
	losses, err := plantopic.ReadLosses(ctx, r.cfg.Client, r.manifest, reread, committed.ByTopic())
	if err != nil {
		return err
	}
	var all []deploy.Gap
	var intact []string
	for _, topic := range slices.Sorted(maps.Keys(losses)) {
		loss := losses[topic]
		gaps := slices.DeleteFunc(deploy.Gaps(r.manifest, map[string]deploy.Loss{topic: loss}), func(gap deploy.Gap) bool {
			return !r.manifest.GetsRecordsOf(gap.Operator, reread)
		})
		if len(gaps) > 0 && r.isIntact(ctx, topics[topic], committed) {
			intact = append(intact, topic)
		} else if len(gaps) > 0 {
			r.report.Inexact = append(r.report.Inexact, describeGaps(gaps))
			all = append(all, gaps...)
		}
	}
	for p, next := range r.offsets { // compaction may still come first, so the tasks check what they read
		next.Checkpoint.Timeline.NeededUntil = 0
		if slices.Contains(intact, p.Topic) {
			next.Checkpoint.Timeline.NeededUntil = max(committed[p].Offset, next.Checkpoint.Timeline.End().Offset)
		}
		r.offsets[p] = next
	}
	if gaps := deploy.GapsFromRemovedInputs(r.manifest); len(gaps) > 0 {
		r.report.Inexact = append(r.report.Inexact, describeGaps(gaps))
	}
	r.findLastCopies(all, topics)
	lost := r.offsets.ByTopic().Truncations(starts, nil)
	r.report.Inexact = append(r.report.Inexact, deploy.AbandonedWindows(r.manifest, lost, committed.ByTopic())...)
	return ctx.Err()
}

// isIntact reports whether a topic is known to still hold every record, for example because compaction found nothing
// to remove. If the topic can't be read, it returns false instead of an error, so that the app can still be reset.
func (r *reset) isIntact(ctx context.Context, topic *client.Topic, committed plantopic.Offsets) bool {
	for _, p := range topic.All() {
		saved := committed.Checkpoint(p)
		wasCopied := saved.Provenance.Cut || saved.Input.Shift > 0 // copying renumbers the offsets, which hides any gaps
		if wasCopied || r.offsets[p].Offset > 0 {
			return false
		}
		end, err := r.cfg.Client.ListOffset(ctx, p, client.LatestOffset)
		if err != nil {
			return false
		}
		all := client.Peek{Topic: topic, Partition: p.Partition, To: end}
		if gap, err := r.cfg.Client.FirstGap(ctx, all, time.UnixMilli(math.MaxInt64)); err != nil || gap >= 0 {
			return false
		}
	}
	return true
}

// describeGaps explains which stores and outputs are affected by missing records.
func describeGaps(gaps []deploy.Gap) string {
	var reasons, places []string
	for _, gap := range gaps {
		if !slices.Contains(reasons, gap.Why) {
			reasons = append(reasons, gap.Why)
		}
		if gap.Store != "" {
			places = append(places, fmt.Sprintf("store %q", gap.Store))
		} else {
			places = append(places, fmt.Sprintf("output %q", gap.Operator))
		}
	}
	return fmt.Sprintf("%s, so %s can't be recomputed exactly, and wrong results may replace correct ones",
		strings.Join(reasons, " and "), strings.Join(slices.Compact(places), ", "))
}

// timelineAfterReset returns the timeline with which the app rereads a partition from offset start. If that partition feeds state,
// the timeline's gap describes the records before start. reached is how far event time has come in the whole topic.
func timelineAfterReset(last checkpoint.Commit, topic *client.Topic, start, reached int64, fedState bool) (timeline checkpoint.Timeline) {
	var readUntil int64
	if last.Unreadable == nil && !last.Checkpoint.IsForOtherTopic(topic.ID) {
		timeline = last.Timeline()
		readUntil = timeline.End().Offset
	}
	if last.Checkpoint.IsFor(topic.ID) && !last.SetByOthers() && timeline.Gap.Unknown == 0 {
		readUntil = max(readUntil, last.Offset)
	}
	timeline.Gap = checkpoint.Gap{}
	if isComplete := start == 0 && !last.Checkpoint.Provenance.Cut; isComplete {
		timeline.First = 0
	} else if fedState {
		timeline.Gap = timeline.Before(start, reached)
	}
	if fedState && start > readUntil {
		timeline.Gap.Kind = checkpoint.AtStart
		timeline.Gap.Unknown = time.Now().UnixMilli()
	}
	timeline.ResumeAt(start)
	return timeline
}
