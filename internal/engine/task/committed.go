package task

import (
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
)

// queueAt returns the queue of a source as a task would begin with it after a commit with this metadata.
func queueAt(source *plan.Source, metadata string) *queue {
	q := &queue{source: source, committedInput: plan.ParseCommitMetadata(metadata).Input}
	q.restore()
	return q
}

// FirstMetadata returns the commit metadata for a task that reads a partition of an input topic again, and is to load the same
// records first as the task that has committed metadata. See plan.Source.LoadFirst.
func FirstMetadata(source *plan.Source, metadata string) string {
	q := queueAt(source, metadata)
	q.time = watermark.NoRecords
	return plan.CommitMetadata{StreamTime: plan.NoTime, Input: q.inputText()}.String()
}
