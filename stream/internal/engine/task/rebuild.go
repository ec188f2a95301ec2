package task

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// Cut tells the tasks of a rebuild how far to go. It is immutable. Package cut computes it, and explains the design.
type Cut struct {
	// Inputs has the serving program's commits in the input topics.
	Inputs map[string][]checkpoint.Commit
	// Included says which input records are already part of the rows that the rebuild copies from retired stores.
	Included map[string][]checkpoint.Bookmark
	// CurrentRows lists the compacted inputs and the changelogs whose rows precede all other input.
	CurrentRows []string
	// NewInputs lists the inputs that the serving program doesn't read.
	NewInputs []string
	// Served has the serving program's commits in its inputs and repartition topics, by partition.
	Served map[int32][]checkpoint.Commit
	// Bounds limits event time, by store and partition.
	Bounds map[string][]plan.Bounds
	// Step is the step that tasks should complete next. Drained is set if the serving program has drained or stopped,
	// and the rebuild may finish at this cut. Until then, only Step.Cut is valid, and tasks just read up to Inputs.
	Step    checkpoint.Step
	Drained bool
	// Ends holds the end offsets of the topics that will receive no further records before the cut.
	Ends map[string][]int64
}

// ReadUntil returns the offset from which the serving program has processed no record in an input partition.
func (c *Cut) ReadUntil(topic string, partition int32) int64 {
	return c.Commit(topic, partition).FirstUnread()
}

// Commit returns the serving program's commit in an input partition.
func (c *Cut) Commit(topic string, partition int32) checkpoint.Commit {
	if commits := c.Inputs[topic]; int(partition) < len(commits) {
		return commits[partition]
	}
	return checkpoint.Commit{Checkpoint: checkpoint.Initial()}
}

func (c *Cut) of(topic string, partition int32) partitionCut {
	own := partitionCut{Bookmark: c.Commit(topic, partition).Bookmark()}
	if bookmarks := c.Included[topic]; int(partition) < len(bookmarks) {
		own.included = &bookmarks[partition]
	}
	if ends := c.Ends[topic]; int(partition) < len(ends) {
		own.end = ends[partition]
		own.hasEnd = true
	}
	return own
}

// partitionCut is the part of a [Cut] that concerns one source partition.
type partitionCut struct {
	// Bookmark is from the serving program's commit in an input partition.
	checkpoint.Bookmark
	// end is the partition's final offset before the cut. It is valid if hasEnd is set.
	end    int64
	hasEnd bool
	// included is the partition's entry in [Cut.Included], or nil.
	included *checkpoint.Bookmark
}

func (c partitionCut) readUntil() int64 { return max(c.Offset, c.Input.ReadUntil()) }

// isSorted reports whether the serving program has processed only some of the records that it has read.
func (c *partitionCut) isSorted() bool { return c.Input.Sorter != nil }

// isBeyondCut reports whether a source's head, which has the given turn, still waits in the serving program's sorter.
func (s *source) isBeyondCut(turn plan.Turn) bool {
	return s.cut.isSorted() && !s.cut.Includes(s.input.head(1)[0].Offset, turn)
}

// isAtCut reports whether a source has processed all input records that belong to the cut.
func (s *source) isAtCut() bool {
	if s.inherits() || s.input.position() < s.cut.Offset {
		return false
	}
	if !s.cut.isSorted() {
		return true
	}
	sorting, ok := s.input.(*sortingInput)
	if !ok {
		return false // it hasn't seen its first unsorted record yet
	}
	turn, hasHead := sorting.peek()
	hasReadAll := s.buffer.offset() >= s.cut.readUntil()
	if !hasHead {
		return hasReadAll
	}
	isEarliest := hasReadAll || sorting.leastUnread() > turn.Time
	return isEarliest && s.isBeyondCut(turn)
}

// rebuild is a task's part in a rebuild.
type rebuild struct {
	// cut is the last cut that was applied to the sources and operators, or nil.
	cut *Cut
	// resting is set while the task must neither run its operators nor commit, because the app may have adopted its
	// changelogs. Even without records, a watermark could close a window or expire a row.
	resting bool
}

// followCut applies the latest cut, and wakes a resting task if it has work.
func (t *Task) followCut() {
	r := &t.rebuild
	if cut := t.cfg.Cut(); cut != r.cut {
		r.cut = cut
		t.histories.followCut(cut)
		partition := t.cfg.ID.Partition
		for _, s := range t.merge.sources {
			s.cut = cut.of(s.topic, partition)
			if slices.Contains(cut.CurrentRows, s.topic) {
				s.extendLoad()
			}
		}
		for _, spec := range t.cfg.Sub.Stores {
			if bounds := cut.Bounds[spec.Name]; int(partition) < len(bounds) {
				t.processor.Bound(spec.Name, bounds[partition])
			}
		}
		t.punctuateSoon()
	}
	if r.resting && r.cut != nil && !t.mayRest() {
		r.resting = false
		t.punctuateSoon()
	}
}

// extendLoad makes a source that is still loading its table load it up to the latest cut.
//
// Suppose that the load should end at offset 100, and a customer's row at offset 90 is replaced at offset 105. If compaction
// removes the old row before the load gets there, all of that customer's past orders would find no row.
func (s *source) extendLoad() {
	if in, ok := s.input.(*topicInput); ok && s.ownPosition() < in.loadedUntil {
		in.loadedUntil = max(in.loadedUntil, s.cut.Offset)
	}
}

// awaitRowsFor makes a chunk of input wait for the rows that the serving program has written to the changelogs that the task
// loads. A proof of order isn't enough, because it may date from before that program had processed the chunk.
func (t *Task) awaitRowsFor(reader *source, chunk []plan.Record) {
	if t.rebuild.cut == nil || len(chunk) == 0 || reader.spec.FromChangelog {
		return
	}
	for _, s := range t.merge.sources {
		if s.spec.FromChangelog && slices.Contains(t.rebuild.cut.CurrentRows, s.topic) {
			s.loadUntil = s.cut.Offset
		}
	}
}

// ReadLimit returns the offset from which the owner must hold back a source's fetched records for now. In a rebuild,
// the owner calls it whenever an input topic needs its next chunk.
func (t *Task) ReadLimit(source int) int64 {
	t.followCut()
	return t.sources[source].cut.readUntil()
}

// mayRest reports whether the task has committed the rebuild's final step for the current cut, and has received no
// record since.
func (t *Task) mayRest() bool {
	rest := checkpoint.Step{Cut: t.rebuild.cut.Step.Cut, Rests: true}
	hasWork := func(s *source) bool {
		hasRecords := s.spec.Internal && s.input.position() < s.buffer.end
		return hasRecords || s.committed.Work.CallingSince != 0 || !s.committed.Input.Step.Includes(rest)
	}
	return !slices.ContainsFunc(t.merge.sources, hasWork)
}

func (t *Task) restIfCommitted() {
	if t.rebuild.cut != nil {
		t.rebuild.resting = t.mayRest()
	}
}

// owesStep reports whether a source has read far enough to complete the rebuild's next step, but hasn't done so yet.
func (t *Task) owesStep(s *source) bool {
	cut := t.rebuild.cut
	if cut == nil || !cut.Drained || s.step.Includes(cut.Step) {
		return false
	}
	return s.isAtCut() && !t.isBackfilling()
}

// noticeStep asks for a commit if that would complete a step.
func (t *Task) noticeStep() {
	if slices.ContainsFunc(t.merge.sources, t.owesStep) {
		t.markDirty()
	}
}

// completeStep marks the cut's step as complete for each source that is ready, unless operators still have unfinished
// work. Call it after a flush.
func (t *Task) completeStep() {
	for _, s := range t.merge.sources {
		if t.calling == 0 && t.owesStep(s) {
			s.step = t.rebuild.cut.Step
		}
	}
}
