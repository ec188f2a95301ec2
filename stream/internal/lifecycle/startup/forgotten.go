package startup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// ErrOffsetsForgotten means that the cluster has deleted the committed offsets of an app that has processed records.
var ErrOffsetsForgotten = errors.New("the cluster has deleted the app's committed offsets, so records would be processed twice")

// CheckOffsets returns an error if the app has processed records but has no committed offsets.
//
// Every task without offsets checks the whole app's state. If each checked only its own stores, a stateless task
// could start and commit. The app would then have offsets again, and the other tasks would mistake their inputs for
// new ones.
func (c *Checker) CheckOffsets(ctx context.Context) error {
	if none, err := c.hasNoOffsets(ctx, c.Client.CommittedSoFar); err != nil || !none {
		return err
	}
	refusal := c.checkNeverCommitted(ctx)
	if !errors.Is(refusal, ErrOffsetsForgotten) {
		return refusal
	}
	// A new app may have made its first commit in the meantime, so look again. CommittedSoFar answers at once.
	// CommittedOffsets comes last because it waits for open transactions, and a running app almost always has one.
	for _, lookUp := range []offsetLookup{c.Client.CommittedSoFar, c.Client.CommittedOffsets} {
		if none, err := c.hasNoOffsets(ctx, lookUp); err != nil || !none {
			return err
		}
	}
	return refusal
}

// checkNeverCommitted returns [ErrOffsetsForgotten] with a remedy if it finds proof that the app has committed offsets.
func (c *Checker) checkNeverCommitted(ctx context.Context) error {
	// These changelogs' records are always committed together with offsets. A permanent store's records can predate the app.
	changelogs := manifest.ChangelogsWhere(c.Topics.Manifest().Stores, (*manifest.Store).IsReplaceable)
	remedy := fmt.Sprintf("start the app over with `leat app reset %s`", c.App)
	inputs, _, _ := c.Topics.Plan().Topics(c.App)
	inputs = slices.DeleteFunc(inputs, c.Topics.Internal)
	consumed, isAnyRecreated, err := plantopic.FirstConsumed(ctx, c.Client, c.App, inputs)
	if err != nil {
		return err
	}
	// Existing state normally proves that the app has committed offsets. But if an input was recreated, its offsets may
	// rightly have been deleted with it. The input's mark shows that until the app has committed in the new topic.
	if len(changelogs) > 0 && !isAnyRecreated && !c.inputChanged() {
		written, err := plantopic.FirstWritten(ctx, c.Client, c.App, changelogs)
		if err != nil {
			return err
		}
		if written != "" {
			return fmt.Errorf("%w: changelog %s has records: %s", ErrOffsetsForgotten, written, remedy)
		}
	}
	if consumed == "" {
		return nil
	}
	if len(changelogs) == 0 {
		remedy = fmt.Sprintf("choose where it continues with `leat app reset %s --to TIME`, or leave out --to to process all input again", c.App)
	}
	return fmt.Errorf("%w: the app has read topic %s before: %s", ErrOffsetsForgotten, consumed, remedy)
}

// inputChanged reports whether a topic that the app reads was deleted and created again since the last start. Its offsets may be deleted with it.
func (c *Checker) inputChanged() bool {
	read, _, _ := c.Topics.Plan().Topics(c.App)
	return slices.ContainsFunc(read, c.IDs.Changed)
}

// offsetLookup returns the committed offsets of a group.
type offsetLookup func(ctx context.Context, group string, partitions []client.Partition) (map[client.Partition]client.Offset, error)

// hasNoOffsets reports whether no task has a committed offset. It ignores sinks, which may have committed after the
// tasks' offsets were lost.
func (c *Checker) hasNoOffsets(ctx context.Context, lookUp offsetLookup) (bool, error) {
	all, err := lookUp(ctx, c.App, nil)
	for _, sub := range c.Topics.Plan().SubTopologies {
		for _, s := range sub.Sinks {
			maps.DeleteFunc(all, func(p client.Partition, _ client.Offset) bool { return s.Target != nil && p.Topic == s.FullName(c.App) })
		}
	}
	return len(all) == 0, err
}
