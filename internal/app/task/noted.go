package task

import (
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/watermark"
)

// queueAt returns the queue of a source as a task would begin with it after a commit with this note.
func queueAt(source *plan.Source, note string) *queue {
	q := &queue{source: source, noted: plan.ParseNote(note).Input}
	q.restore(0)
	return q
}

// NotedWatermark returns the watermark that a partition of a repartition topic had at the commit with this note.
func NotedWatermark(source *plan.Source, note string) int64 {
	return queueAt(source, note).writers.Value().Time
}

// FirstNote returns the note for a task that reads a partition of an input topic again, and is to load the same records first
// as the task that has committed note. See plan.Source.LoadFirst.
func FirstNote(source *plan.Source, note string) string {
	q := queueAt(source, note)
	q.time = watermark.NoRecords
	return plan.Note{StreamTime: plan.NoTime, Input: q.note()}.String()
}
