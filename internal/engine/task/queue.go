package task

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/symptom"
	"github.com/leatlog/leat/internal/engine/watermark"
)

// queue contains the waiting records of a source partition, one chunk at a time.
type queue struct {
	source         *plan.Source
	topic          string
	partition      int32
	rank           int32    // the plan.Turn.Rank for source.Rank
	topicID        [16]byte // zero if it is not known
	reads          bool
	records        []plan.Record       // belong to the owner, which does not change them until the queue is empty
	at             int                 // index of the next record
	next           int64               // offset after the chunk; -1 before Begin
	epoch          int32               // leader epoch of the chunk
	committed      int64               // committed offset, or -1
	begin          int64               // offset for Rewind: the committed one, or that of Begin
	caughtUp       bool                // all records of the partition were added
	calling        int64               // Calling in the last commit metadata
	holding        checkpoint.StoreSet // Holding in the last commit metadata
	emptySince     int64               // wall time at which the queue became empty
	committedInput checkpoint.Input    // Input in the last commit metadata
	shift          int64               // Shift in the commit metadata

	// split is the present one, and committedSplit that of the last commit. While inherits is set, the queue has records of
	// the parent partition, and next is an offset in that one. seeks is set when that has ended, see [Task.Reread].
	split, committedSplit checkpoint.Split
	inherits, seeks       bool

	// time is the time of an input topic. writers has the watermark of the writers of a repartition topic, and sorter is set if that
	// is ordered.
	time    watermark.PartitionTime
	writers plan.Writers
	sorter  *sorter
	room    *room
	// ahead is a newer value for writers, which holds from the offset aheadAt on. That is -1 if there is none.
	ahead   plan.Writers
	aheadAt int64
	// committedApplied and committedDue are Applied and Due in the last commit metadata.
	committedApplied plan.Watermark
	committedDue     int64
	// followed is the time to which the other partitions have moved the watermark while this one was idle, see plan.Source.Follows.
	// committedReached is Reached in the last commit metadata.
	followed, committedReached int64
	// seen is the greatest time of the records that the task has looked at before their turn. committedSeen is Seen in the last commit metadata.
	seen, committedSeen int64
	// postponed is checkpoint.Input.Postponed. The others are fields of the last commit metadata.
	postponed, committedPostponed, committedWants int64
	committedDeployed                             checkpoint.Deployed
	// proof is the proof of order in use. The task keeps it until it has read the source far enough for a newer one, because newer ones can
	// always be further ahead.
	proof plan.Progress
	// remembered is what next was at the last step past idle partitions.
	remembered int64
	// loaded is the offset below which records are loaded first, or -1 until that is known. See plan.Source.LoadFirst.
	loaded int64
	// unsorted replaces time if it is set.
	unsorted *unsorted
	// turn is that of the next record, if peeked is set. promise is its partition time.
	peeked  bool
	turn    turn
	promise int64
	// times is only for people.
	times symptom.Times
}

// read returns the offset of the first record that the task has neither processed nor sorted.
func (q *queue) read() int64 {
	if q.at < len(q.records) {
		return q.records[q.at].Offset
	}
	return q.next
}

// position returns the offset of the oldest record that is not processed.
func (q *queue) position() int64 {
	if q.sorter != nil {
		return min(q.read(), q.sorter.oldest())
	}
	return q.read()
}

// rereads reports whether the task is behind a point that it had read before, see [sorter].
func (q *queue) rereads() bool { return q.sorter != nil && q.read() < q.sorter.reread }

// head returns the records that can run next, in their order, or none.
func (q *queue) head() []plan.Record {
	switch s := q.sorter; {
	case s == nil:
		return q.records[q.at:]
	case s.overdue:
		return q.records[q.at : q.at+1]
	case len(s.heap) > 0:
		return s.heap[0].record[:]
	}
	return nil
}

func (q *queue) empty(now int64) { q.records, q.at, q.emptySince = nil, 0, now }

// Needs reports whether the queue of a source is empty. Only then Add may be called.
func (t *Task) Needs(source int) bool {
	q := &t.queues[source]
	return q.reads && q.at == len(q.records) && q.loaded >= 0 && !q.seeks && !q.hasInherited()
}

// Add adds the next records of a source. next is the offset after them, and epoch the leader epoch of the last one. The
// caller must not change the records until Needs returns true. Without records, Add only moves the position, for example
// after control records.
func (t *Task) Add(source int, records []plan.Record, next int64, epoch int32) {
	q := &t.queues[source]
	q.caughtUp = false
	q.epoch = epoch
	if q.inherits {
		records, next, q.epoch = recordsBefore(records, q.split.End), min(next, q.split.End), -1
	}
	if len(records) == 0 {
		if next > q.next {
			q.next = next
			t.dirty = true
		}
		return
	}
	q.records, q.at, q.next = records, 0, next
}

// CaughtUp tells the task that all records of a source were added. Sources that are not ordered then do not wait for it.
func (t *Task) CaughtUp(source int) { t.queues[source].caughtUp = true }

// Reread reports whether the task needs the records of a source from another partition, see [checkpoint.Split]. The owner then discards what it
// has fetched, and adds the records from [Task.Reading] on.
func (t *Task) Reread(source int) bool {
	q := &t.queues[source]
	seeks := q.seeks
	q.seeks = false
	return seeks
}

// Offset is an offset to commit.
type Offset struct {
	// Topic is the source's topic, by its full name.
	Topic string
	// Offset is the next offset to process, and LeaderEpoch the leader epoch of the record before it, or -1.
	Offset      int64
	LeaderEpoch int32
	// Checkpoint is committed with the offset. [Task.Begin] gets it back. See [checkpoint.Checkpoint].
	Checkpoint checkpoint.Checkpoint
}

// Offsets appends the offsets of the sources whose offset or metadata has changed since the last commit. If there are
// none, for example after a timer, it appends the first one, because the commit needs an offset to carry its metadata.
func (t *Task) Offsets(dst []Offset) []Offset {
	latest, promises := t.orderTurn(), t.promises()
	add := func(q *queue) {
		c := checkpoint.Checkpoint{
			TopicID: q.topicID,
			Task:    checkpoint.Task{Commits: t.commits + 1, StreamTime: t.streamTime, LatestTurn: latest, Marks: append([]int64(nil), t.marks...), Rewound: t.stillRewound(), Promises: promises},
			Work:    checkpoint.Work{CallingSince: t.calling, Holding: t.holding, WantedHorizon: t.wants, Deployed: t.deployed},
			Input:   q.saveInput(),
		}
		c.Input.Reached = q.reached()
		c.Input.Seen = q.greatestSeen()
		c.Input.Split = q.presentSplit()
		c.Input.Shift = q.shift
		c.Input.Postponed = q.postponed
		if q.hasWriters() {
			c.Input.Writers = &checkpoint.Writers{Applied: q.applied(), Due: t.due()}
		}
		if promises != nil || q.hasWriters() {
			c.Task.Graces = t.cfg.Sub.Graces
		}
		dst = append(dst, Offset{Topic: q.topic, Offset: q.ownPosition(), LeaderEpoch: q.epoch, Checkpoint: c})
	}
	before := len(dst)
	for i := range t.queues {
		q := &t.queues[i]
		if q.reads && q.position() >= 0 && (q.ownPosition() != q.committed || q.calling != t.calling || !slices.Equal(q.holding, t.holding) ||
			q.committedSplit != q.presentSplit() || q.committedReached != q.reached() || q.committedSeen != q.greatestSeen() ||
			q.committedDeployed != t.deployed || q.committedPostponed != q.postponed || q.committedWants != t.wants ||
			!q.committedInput.Equal(q.saveInput()) || q.hasWriters() && (q.committedApplied != q.applied() || q.committedDue != t.due())) {
			add(q)
		}
	}
	for i := range t.queues {
		if q := &t.queues[i]; len(dst) == before && q.reads && q.position() >= 0 {
			add(q)
		}
	}
	return dst
}

// Position returns the offset of the oldest record of a source that is not processed, in the partition of the task.
func (t *Task) Position(source int) int64 { return t.queues[source].ownPosition() }

// stillRewound returns [checkpoint.Task.Rewound] for a commit.
func (t *Task) stillRewound() int64 {
	if t.records > 0 && t.streamTime >= t.rewound {
		return 0
	}
	return t.rewound
}
