package offline

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// KeyedOutputs returns [deploy.KeyedOutputs], including the topics that only the cluster knows to be compacted. found
// has the cluster's topics.
func KeyedOutputs(ctx context.Context, c *client.Client, m *manifest.Manifest, found map[string]*client.Topic) ([]deploy.KeyedOutput, error) {
	for i, t := range m.Topics {
		if t.Role != manifest.Sink || found[t.Topic] == nil {
			continue
		}
		configs, err := c.TopicConfigs(ctx, t.Topic)
		if err != nil && !errors.Is(err, client.ErrNotAuthorized) {
			return nil, err
		}
		m.Topics[i].Compacted = strings.Contains(configs[t.Topic]["cleanup.policy"].Value, "compact")
	}
	outputs := deploy.KeyedOutputs(m)
	for i, o := range outputs {
		if found[o.SinkTopic] == nil {
			continue
		}
		s, err := plantopic.ReadSnapshot(ctx, c, m.App, plantopic.Query{Ends: []string{o.SinkTopic}, SkipUnreadable: true}, time.Now)
		if err != nil {
			return nil, err
		}
		outputs[i].IsBehind = plantopic.InspectPlaces(ctx, c, s, []manifest.WaitingPlace{{Topic: o.SinkTopic}}).HasRecords(o.SinkTopic)
	}
	return outputs, nil
}

// DeliveredKey identifies a sink's partition by its [checkpoint.Sink.ID] and its number.
func DeliveredKey(id string, partition int32) string { return fmt.Sprintf("%s/%d", id, partition) }

// Delivered returns the sinks' committed offsets by [DeliveredKey]. The targets have stored all earlier records, because such an
// offset stays at the oldest deferred one.
func (b *Basis) Delivered() map[string]int64 {
	delivered := map[string]int64{}
	for p, o := range b.Offsets {
		if saved, err := legacy.DecodeSink(o.Metadata); err == nil && saved.Topic != "" { // an unreadable checkpoint proves nothing
			delivered[DeliveredKey(saved.ID(), p.Partition)] = o.Offset
		}
	}
	return delivered
}

// LosingRows names the outputs from which the corrections delete rows.
func LosingRows(outputs []deploy.KeyedOutput) (names []string) {
	for _, o := range outputs {
		if o.LosesRows {
			names = append(names, o.Name)
		}
	}
	return names
}

// DeletesRows announces the corrections of some outputs.
func DeletesRows(outputs []string) string {
	return "once the app has caught up, it will delete the rows that it has written but no longer has from " + strings.Join(outputs, ", ") +
		", unless a table's key type, window or partition count has changed"
}

// KeepsRows warns about [deploy.UncorrectableOutputs].
func KeepsRows(outputs []string) string {
	return "outdated rows will stay in " + strings.Join(outputs, ", ") + ", because the app can't tell which rows it has written " +
		"there or can't delete them: if the results have changed, delete those rows yourself, or write to a new topic or sink"
}

// LastCopy says what a correction will do to an output if an input has lost records.
func LastCopy(output, input string) string {
	return fmt.Sprintf("%s may have the last copy of results from records that are gone from topic %s, and the app will delete "+
		"the rows that only those records have produced, and lower or replace the others", output, input)
}

// keepWrittenRows fills the [manifest.Manifest.WrittenRows] from the changelogs that are about to be deleted. If it is repeated,
// it appends the same records again, which does no harm.
func (op *Operation) keepWrittenRows(ctx context.Context, obsolete map[string]*client.Topic) error {
	lasting, err := plantopic.LastingFormatsOf(op.Record())
	if err != nil || lasting == nil || op.Out == nil {
		return err
	}
	for _, store := range lasting.WrittenRows() {
		for _, changelog := range obsolete {
			// The app's own user can write the manifest, so it must not direct this command to another app's topics.
			areOwn := plan.IsCreatedName(op.app.ID, changelog.Name) && plan.IsCreatedName(op.app.ID, store.Changelog)
			if !areOwn || store.Rebuild != deploy.CopyID(changelog.Name, changelog.ID) {
				continue
			}
			if err := op.copyRows(ctx, changelog, store); err != nil {
				return fmt.Errorf("keep the keys of topic %s: %w", changelog.Name, err)
			}
		}
	}
	return nil
}

// copyRows copies a changelog. The copy isn't compacted, so it never forgets a deleted key.
func (op *Operation) copyRows(ctx context.Context, changelog *client.Topic, to manifest.Store) error {
	if err := op.Step(ctx, "keeping the keys of topic "+changelog.Name); err != nil {
		return err
	}
	c := op.app.Client
	created := client.NewTopic{Name: to.Changelog, Partitions: int32(len(changelog.Partitions)), Config: plantopic.Config("delete")}
	created.Replication = int16(len(changelog.Partitions[0].Replicas))
	if _, err := CreateTopic(ctx, c, created); err != nil {
		return err
	}
	starts, ends, err := c.Bounds(ctx, changelog.All(), true)
	if err != nil {
		return err
	}
	for _, p := range changelog.All() {
		err := c.ReadRange(ctx, p, starts[p], ends[p], true, func(r *plan.Record) error {
			if to.Windows == nil { // only a window's value can decide its key in an output
				r.Value = []byte{0}
			}
			return op.Out.Copy(ctx, client.Partition{Topic: to.Changelog, Partition: p.Partition}, r)
		})
		if _, isDamaged := errors.AsType[*client.UnreadableError](err); isDamaged { // a reset must be able to replace such a changelog
			op.app.Log.Warn().Err(err).Msg("a changelog is damaged, so its table's outputs may keep some outdated rows")
		} else if err != nil {
			return err
		}
	}
	return op.Out.Commit(ctx)
}
