package task

import (
	"maps"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// This file decides from when a task has read a table's topic, and so which records are old. See history.go.
//
//	the task                                           its checkpoint.FirstRead
//	has committed one                                  that one
//	has never read the table, as in a new or reset app a new one, from now
//	has read the table without one, as in Leat 0.3     none, so that its results stay as they were
//	rebuilds or replays what the app has read          the app's

// importPatienceMS is how old a live record may be when it reaches the task after the first row of an empty table.
const importPatienceMS = 60_000

// committedFirstRead is a FirstRead from the task's commit with a certain number.
type committedFirstRead struct {
	checkpoint.FirstRead
	commits int64
}

// noteCommit takes the FirstReads from a checkpoint, unless it knows later ones. A deploy can bring the sources of different tasks
// together, so each checkpoint may contribute.
func (hs *histories) noteCommit(saved *checkpoint.Task) {
	for _, f := range saved.Promises.FirstReads() {
		if hs.committed == nil {
			hs.committed = map[checkpoint.NameSum]committedFirstRead{}
		}
		if saved.Commits >= hs.committed[f.Topic].commits {
			hs.committed[f.Topic] = committedFirstRead{f, saved.Commits}
		}
	}
}

// rewind returns to the last commit.
func (hs *histories) rewind() {
	hs.own = nil
	for _, topic := range slices.Sorted(maps.Keys(hs.committed)) {
		f := hs.committed[topic].FirstRead
		f.Misses = slices.Clone(f.Misses)
		hs.own = append(hs.own, &f)
	}
	for _, h := range hs.all {
		h.start()
	}
}

// addTo returns promises with the FirstReads for the next commit.
func (hs *histories) addTo(promises checkpoint.Promises) checkpoint.Promises {
	var reads []checkpoint.FirstRead
	for _, f := range hs.own {
		reads = append(reads, *f)
	}
	return promises.WithFirstReads(reads)
}

// followCut takes the serving program's FirstReads from a rebuild's latest cut.
func (hs *histories) followCut(cut *Cut) {
	hs.cut = cut
	for _, h := range hs.all {
		h.start()
	}
}

// firstReadOf returns the FirstRead for a history. isServed is set if it belongs to the serving program.
func (t *Task) firstReadOf(h *history) (f *checkpoint.FirstRead, isServed bool) {
	if served, isServed := t.servedFirstRead(h.spec.Topic); isServed {
		return &served, true
	}
	hs := &t.histories
	topic := checkpoint.SumOf(h.spec.Topic)
	if i := slices.IndexFunc(hs.own, func(f *checkpoint.FirstRead) bool { return f.Topic == topic }); i >= 0 {
		return hs.own[i], false
	}
	f = &checkpoint.FirstRead{Topic: topic}
	if saved := &h.source.committed.Task; saved.Commits > 0 || saved.StreamTime != plan.NoTime {
		return f, false
	}
	f.Since = t.cfg.FirstRead()
	if f.Since == 0 {
		return f, false
	}
	f.Misses = t.missesBeforeDeploy(h.source)
	hs.own = append(hs.own, f)
	t.markDirty()
	return f, false
}

// servedFirstRead returns false unless the task repeats the work of a program that has read a topic.
func (t *Task) servedFirstRead(topic string) (checkpoint.FirstRead, bool) {
	partition := t.cfg.ID.Partition
	switch cut := t.histories.cut; {
	case t.cfg.Replayed != nil:
		return t.cfg.Replayed(topic, partition)
	case t.cfg.Cut == nil:
		return checkpoint.FirstRead{}, false
	case cut == nil, slices.Contains(cut.CurrentRows, topic):
		return checkpoint.FirstRead{}, true
	case slices.Contains(cut.NewInputs, topic):
		return checkpoint.FirstRead{}, false
	default:
		return checkpoint.FirstReadIn(cut.Served[partition], topic), true
	}
}

// missesBeforeDeploy describes the records that the deploy's rebuild has joined with a table that the task has just gained. They
// can only have found the rows that the rebuild had read.
func (t *Task) missesBeforeDeploy(table *source) []checkpoint.Misses {
	reached := int64(plan.NoTime)
	for _, s := range t.merge.sources {
		reached = max(reached, s.rebuiltTurn.Time)
	}
	if reached == plan.NoTime {
		return nil
	}
	horizon := checkpoint.Horizon{Time: table.rebuiltTurn.Time, End: table.start}
	if table.spec.Internal {
		horizon.End = checkpoint.UnknownEnd
	}
	return []checkpoint.Misses{{Last: plan.Turn{Time: reached, Partition: math.MaxInt32}, Horizon: horizon}}
}

// noteFirstRows is called when the first rows of the table arrive.
//
// Suppose that the app is started on Monday, on empty topics, and that the import follows on Wednesday. Tuesday's orders are then
// part of the import, so Since moves to Wednesday. That changes no earlier result as long as the task has seen no time after Monday.
func (h *history) noteFirstRows() {
	t := h.host
	waited := t.cfg.WallTime() - h.source.buffer.emptySince
	if !h.isServed && waited > importPatienceMS && t.time.streamTime < h.Since() {
		h.firstRead.Since = max(h.Since(), t.cfg.FirstRead()-importPatienceMS)
	}
}
