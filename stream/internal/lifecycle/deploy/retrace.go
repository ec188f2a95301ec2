package deploy

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A rescale leaves a key's older input records in its previous partition. A rebuild normally reads them from there, see
// [checkpoint.Split.Retrace]. If it can't, they are an obstacle only while they are retained, and only for operators that
// rely on the input's partitioning.

// retraces reports whether the rebuild reads an input's older records from their keys' previous partitions. An entity's
// events don't need that, because all of their readers follow a [checkpoint.Lineage].
func (c *comparison) retraces(input *manifest.Topic) bool {
	return input.DisorderMS == 0 && !c.new.ReadsEvents(input.Topic) && checkpoint.CanRetrace(c.history.Commits[input.Topic], input.Partitions)
}

// retracedAmong returns [Rebuild.Retraced].
func (c *comparison) retracedAmong(inputs []string) map[string]int32 {
	retraced := map[string]int32{}
	for _, topic := range inputs {
		if input := c.new.Input(topic); input != nil && c.retraces(input) {
			retraced[topic] = c.history.Commits[topic][0].Checkpoint.Input.Split.OriginalPartitions()
		}
	}
	return retraced
}

// checkRescaled checks that an input's records would reach the tasks that now own their keys. replayed lists the operators
// that the rebuild runs.
func (c *comparison) checkRescaled(topic string, replayed []*manifest.Operator) obstacle {
	if c.new.ReadsEvents(topic) { // if the source can't follow the lineage, the check of its keys refuses the deploy
		return obstacle{}
	}
	hasMovedRecords := false
	for i, commit := range c.history.Commits[topic] {
		partition := int32(i)
		split := commit.Checkpoint.Input.Split
		isParent := partition < split.From
		if split.Inherits(partition) || (isParent && commit.Offset < split.End) {
			return because("the app is still reading the records in topic %s from before its rescale", topic).
				unless("run the previous program until it has caught up")
		}
		if split.From > 0 && !isParent && c.history.Starts.At(topic, split.Parent(partition)) < split.Next {
			hasMovedRecords = true
		}
	}
	reliesOnPartitions := func(o *manifest.Operator) bool { return o.NeedsKey() && readsDirectly(c.new, o.Name, topic) }
	input := c.new.Input(topic)
	if hasMovedRecords && !c.retraces(input) && slices.ContainsFunc(replayed, reliesOnPartitions) {
		return because("a rescale has left the older records of topic %s in their keys' previous partitions", topic).
			unless("put a Repartition after that topic's source, or wait until retention has deleted those records")
	}
	return obstacle{}
}
