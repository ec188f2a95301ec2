package task

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// Offset is what a task commits for one source.
type Offset struct {
	// Topic is the full name of the source's topic.
	Topic string
	// Offset is the offset of the oldest unprocessed record.
	Offset int64
	// LeaderEpoch is the leader epoch of the last fetched record, or -1.
	LeaderEpoch int32
	// Checkpoint is committed with the offset. [Task.Begin] gets it back.
	Checkpoint checkpoint.Checkpoint
}

// Begin sets the offset and the checkpoint at which a source starts. committed says whether they come from a commit. If
// not, the next commit will include the offset even without new records, so that a later run can't start elsewhere.
func (t *Task) Begin(source int, offset int64, committed bool, saved checkpoint.Checkpoint) {
	t.histories.noteCommit(&saved.Task)
	hasWatermarks := len(saved.Task.Promises) > 0 || saved.Input.Writers != nil
	if hasWatermarks && saved.Task.Graces != t.cfg.Sub.Graces { // watermarks computed with other grace periods are invalid
		saved.Task.Promises = nil
		saved.Input.Writers = nil
		t.markDirty()
	}

	s := t.sources[source]
	s.start = offset
	s.committed = saved
	s.hasCommit = committed
	s.reopen()

	t.mergeCommitted(&saved.Task)
	t.time = eventTimeAt(&t.committed)
	if saved.Task.Commits > 0 && !s.spec.Redrive {
		t.deploys.mergeCommitted(saved.Work.Deployed)
	}
	if len(t.holding) == 0 {
		t.holding = saved.Work.Holding
	}
	if t.drain.active {
		s.postponed = saved.Input.Postponed
		t.drain.wanted = max(t.drain.wanted, saved.Work.WantedHorizon)
	}
	if s.postponed == checkpoint.UntilNextProgram { // the previous run left the next record to this one
		s.postponed = 0
		t.markDirty()
	}

	// Other tasks wait on Reached, Seen and CallingSince, and a deploy may have changed them. So commit even if no record
	// arrives.
	current := s.input.save()
	timesChanged := current.Reached != saved.Input.Reached || current.Seen != saved.Input.Seen
	if !committed || timesChanged || saved.Work.CallingSince != 0 || s.lacksTimeline() {
		t.markDirty()
	}
}

// lacksTimeline reports whether the source's checkpoint is from before 0.3. Starting processes wait until it is replaced.
func (s *source) lacksTimeline() bool {
	return checkpoint.Commit{Offset: s.start, Checkpoint: s.committed}.LacksTimeline()
}

// mergeCommitted combines the task-wide parts of the sources' checkpoints. They can differ, because a commit skips
// unchanged sources, and because a deploy can bring sources from different tasks together.
func (t *Task) mergeCommitted(saved *checkpoint.Task) {
	c := &t.committed
	if saved.Commits > c.Commits {
		c.Commits = saved.Commits
		c.Promises = saved.Promises
		c.Closed = saved.Closed
		c.Tallies = saved.Tallies
	}
	c.StreamTime = max(c.StreamTime, saved.StreamTime)
	c.Rewound = max(c.Rewound, saved.Rewound)
	c.SavedAt = max(c.SavedAt, saved.SavedAt)
	c.LatestTurn = laterTurn(c.LatestTurn, saved.LatestTurn)
	for i, mark := range saved.Marks {
		if i < len(c.Marks) {
			c.Marks[i] = max(c.Marks[i], mark)
		} else {
			c.Marks = append(c.Marks, mark)
		}
	}
}

// Dirty reports whether there is something to commit.
func (t *Task) Dirty() bool { return t.dirty && !t.rebuild.resting }

// Prepare flushes the operators' caches. Afterwards the stores, changelogs and outputs reflect all processed records.
func (t *Task) Prepare() (err error) {
	if t.processor == nil || t.rebuild.resting || t.isCopying() {
		return nil
	}
	defer t.recoverTo(&err)
	if err := t.announceGaps(); err != nil {
		return err
	}
	t.calling = 0 // operators with unfinished work report it again during the flush
	if err := t.processor.Flush(); err != nil {
		return t.wrap(err)
	}
	stores, err := t.processor.Holding()
	if err != nil {
		return t.wrap(err)
	}
	t.holding = checkpoint.SetOf(stores)
	t.flushTallies()
	t.completeStep()
	return nil
}

// Offsets returns an Offset for each source that has changed since the last commit. If none has, for example because
// only a timer has fired, it returns the first source, which then carries the task-wide part of the checkpoint.
func (t *Task) Offsets() (offsets []Offset) {
	taskWide := t.saveTask()
	for _, s := range t.sources {
		if !s.hasBegun() {
			continue
		}
		if offset := t.saveSource(s, taskWide); s.differsFromCommitted(&offset) || t.lacksSchedules(s) {
			offsets = append(offsets, offset)
		}
	}
	if first := slices.IndexFunc(t.sources, (*source).hasBegun); first >= 0 && len(offsets) == 0 {
		offsets = append(offsets, t.saveSource(t.sources[first], taskWide))
	}
	return offsets
}

func (s *source) hasBegun() bool { return s.exists && s.input.position() >= 0 }

func (s *source) differsFromCommitted(o *Offset) bool {
	if !s.hasCommit || o.Offset != s.start || s.hasFiredTimer || s.timeline.Gap != s.committed.Timeline.Gap || s.lacksTimeline() {
		return true
	}
	return !o.Checkpoint.Input.Equal(s.committed.Input) || !o.Checkpoint.Work.Equal(s.committed.Work)
}

// saveTask returns the task-wide part of the next checkpoint.
func (t *Task) saveTask() checkpoint.Task {
	saved := checkpoint.Task{
		Commits:    t.committed.Commits + 1,
		StreamTime: t.time.streamTime,
		LatestTurn: t.latestTurnToSave(),
		Marks:      slices.Clone(t.time.marks),
		Promises:   t.histories.addTo(t.promises()),
		Closed:     t.closedWindows(),
		Tallies:    t.saveTallies(),
	}
	hasCaughtUp := t.records > 0 && t.time.streamTime >= max(t.committed.Rewound, t.committed.SavedAt)
	if !hasCaughtUp {
		saved.Rewound = t.committed.Rewound
		saved.SavedAt = t.committed.SavedAt
	}
	return saved
}

func (t *Task) saveSource(s *source, taskWide checkpoint.Task) Offset {
	saved := checkpoint.Checkpoint{
		TopicID: s.topicID,
		Task:    taskWide,
		Work: checkpoint.Work{
			CallingSince:  t.calling,
			Holding:       t.holding,
			WantedHorizon: t.drain.wanted,
			Deployed:      t.deploys.current,
		},
		Input:    s.input.save(),
		Timeline: s.timeline.Clone(),
	}
	saved.Task.Closed = t.withSchedules(taskWide.Closed)
	if t.mayLag(s) {
		saved.Task.LatestTurn = shortened(s.latestTurn)
	} else if t.histories.ignoresTables(s, t.time.latestInStreams.Time) {
		saved.Task.LatestTurn = shortened(t.time.latestInStreams)
	}
	if t.processor != nil && saved.Input.Writers != nil {
		saved.Input.Writers.Due = t.processor.Due()
	}
	if len(taskWide.Promises) > 0 || saved.Input.Writers != nil {
		saved.Task.Graces = t.cfg.Sub.Graces
	}
	offset := Offset{Topic: s.topic, Offset: s.ownPosition(), LeaderEpoch: s.buffer.leaderEpoch, Checkpoint: saved}
	if s.inherits() {
		offset.LeaderEpoch = noEpoch // the buffer's epoch belongs to the parent partition
	}
	return offset
}

// maxSavedPath limits the length of LatestTurn.Path in a checkpoint. Truncating the path is safe, because it only
// makes the turn sort slightly earlier.
const maxSavedPath = 300

// latestTurnToSave returns the turn before which the task's next run will count an ordered record as out of order.
//
// The next run may have ordered operators even if this one has none. And a task that runs whole batches doesn't track
// turns. In both cases the stream time stands in for the latest turn.
func (t *Task) latestTurnToSave() plan.Turn {
	turn := t.time.latestTurn
	time := max(turn.Time, t.time.streamTime)
	hasOrdered := len(t.merge.ordered) > 0
	hasUnordered := slices.ContainsFunc(t.merge.sources, func(s *source) bool { return !s.spec.Ordered && !s.spec.Redrive })

	if !hasOrdered && time != plan.NoTime && t.repartitionsUpdates() {
		// Suppose that this run has sent count 5 downstream with some turn in this millisecond, and a deploy makes the
		// task ordered. Count 6 must not sort before count 5, so the whole millisecond counts as passed.
		return plan.Turn{Time: time, Rank: plan.LastRank, Partition: math.MaxInt32}
	}
	// Unordered sources can push the stream time far ahead of the ordered ones. Saving that time would make the next run
	// count ordered records as out of order.
	streamTimeMisleads := hasOrdered && hasUnordered
	if time > turn.Time && !streamTimeMisleads {
		return plan.Turn{Time: time}
	}
	return shortened(turn)
}

func shortened(turn plan.Turn) plan.Turn {
	turn.Path = turn.Path[:min(len(turn.Path), maxSavedPath)]
	return turn
}

// repartitionsUpdates reports whether the task may send table updates to a downstream task.
func (t *Task) repartitionsUpdates() bool {
	isInternal := func(s plan.Sink) bool { return s.Internal }
	return len(t.cfg.Sub.Stores) > 0 && slices.ContainsFunc(t.cfg.Sub.Sinks, isInternal)
}

// Committed tells the task that its outputs, changelogs and offsets are committed, and applies the changes to the
// stores. The task must not have run since Offsets.
func (t *Task) Committed() error {
	var failed []error
	for i, store := range t.cfg.Stores {
		if err := store.Commit(); err != nil {
			failed = append(failed, t.wrap(fmt.Errorf("commit of store %q: %w", t.cfg.Sub.Stores[i].Name, err)))
		}
	}
	t.committed = t.saveTask()
	t.histories.noteCommit(&t.committed)
	t.committedAt = t.cfg.WallTime()
	t.deploys.committed = t.deploys.current
	for _, s := range t.merge.sources {
		offset := t.saveSource(s, t.committed)
		s.start = offset.Offset
		s.committed = offset.Checkpoint
		s.latestTurn = offset.Checkpoint.Task.LatestTurn
		s.hasFiredTimer = false
		s.hasCommit = s.hasBegun()
		if s.hasCommittedLeg() {
			s.reopen()
			s.mustRefetch = true
			t.punctuateSoon() // wakes the owner, which has to fetch another partition now
		}
	}
	for i := range t.sinks {
		t.sinks[i].committed()
	}
	t.failures.ofTask = 0
	t.dirty = false
	t.restIfCommitted()
	return errors.Join(failed...)
}

// Rewind returns the task to its last commit: it discards the changes to the stores, and creates new operators. The
// owner must have discarded all output since that commit, and must fetch again from [Task.Reading]. outputs replace the
// previous ones, and isolating is as for Start. After an error, the task must be closed.
func (t *Task) Rewind(outputs []Output, isolating bool) error {
	if err := t.closeOperators(); err != nil {
		return t.wrap(err)
	}
	for _, store := range t.cfg.Stores {
		store.Abort()
	}
	t.cfg.Spill.Clear()
	t.dirty = t.drain.active // a draining task must commit again which input it leaves unread
	for _, s := range t.merge.sources {
		s.reopen()
		if !s.hasCommit || s.committed.Work.WantedHorizon < t.drain.wanted {
			t.markDirty()
		}
	}
	t.failures = failures{}
	t.drain.unreadable = nil
	t.blocked = 0
	t.calls.pending = nil
	t.WriteTo(outputs)
	return t.Start(isolating)
}
