package progress

import (
	"cmp"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
)

// Position is stream.Position.
type Position struct {
	Topic     string
	Partition int32
	Offset    int64
}

// Processed returns the offset before which the app has processed all records of the partition of a position.
func (s *Snapshot) Processed(at Position) int64 { return s.Topics[at.Topic][at.Partition].Processed }

// Lacks reports whether the app has not processed all records before a position. The snapshot must have its partition.
func (s *Snapshot) Lacks(at Position) bool { return s.Processed(at) < at.Offset }

// Wait follows the results of the records before a position through the topics of an app.
//
// A task commits the offset of a record only after all replicas have its results. So once the offset is committed, the results
// are before the present ends of the next topics. When those ends are committed, their results are before the ends of the topics
// after them, and so on, stage by stage (see [deploy.Flow.Stages]):
//
//	snapshot   orders           by-city-repartition       rows-sink
//	1          41 of 42
//	2          42 of 42   ->    ends at 90, 85 are done
//	3                           95 of 90             ->   ends at 30, 28 are done
//	4                                                     31 of 30: included
//
// The records also move the watermark of the next topic, and that can close windows in partitions which they never reach. So a stage also
// waits for the tasks that have such windows, see [Wait.owed].
//
// Each stage waits for fixed offsets, so records that arrive later do not prolong it. In an idle app, one snapshot proves all
// stages. Committed offsets survive crashes and rebalances, so it does not matter which process has a task.
type Wait struct {
	// First is the snapshot in which the first stage was done. A finished wait covers all positions that it does not lack.
	First *Snapshot
	// Ends are the ends of the later stages. The results lie before them.
	Ends []Position

	flow       deploy.Flow
	stages     [][]string
	needed     []Position       // in stages[0]
	watermarks map[string]int64 // of the topics in stages[0]
	skipped    int              // the number of stages at the end that are not waited for
}

// NewWait begins to wait until the app has committed all results. If to is not nil, it waits only until they have arrived in
// these topics.
func NewWait(flow deploy.Flow, at Position, to []string) *Wait {
	w := &Wait{flow: flow, stages: flow.Stages(at.Topic, to), needed: []Position{at}}
	if to != nil {
		w.skipped = 1
	}
	return w
}

// Observe takes the next snapshot, which must have the same topics and partitions as the earlier ones. It reports whether the wait
// is over. Otherwise it returns a position that the app has yet to reach.
func (w *Wait) Observe(s *Snapshot) (lacking Position, done bool) {
	for len(w.stages) > w.skipped {
		if i := slices.IndexFunc(w.needed, s.Lacks); i >= 0 {
			return w.needed[i], false
		}
		if i := slices.IndexFunc(w.needed, w.owed(s)); i >= 0 {
			return w.needed[i], false
		}
		w.First = cmp.Or(w.First, s)
		w.stages = w.stages[1:]
		w.needed = nil
		w.watermarks = map[string]int64{}
		if len(w.stages) == 0 {
			break
		}
		for _, topic := range w.stages[0] {
			w.watermarks[topic] = w.watermarkOf(s, topic)
			for i, end := range s.Ends(topic) {
				w.needed = append(w.needed, Position{topic, int32(i), end})
			}
		}
		w.Ends = append(w.Ends, w.needed...)
	}
	w.First = cmp.Or(w.First, s)
	return Position{}, true
}

// watermarkOf returns the least watermark that the writers of a topic have committed.
func (w *Wait) watermarkOf(s *Snapshot, topic string) int64 {
	writers := 1
	for source, results := range w.flow {
		if slices.Contains(results, topic) {
			writers = max(writers, len(s.Topics[source]))
		}
	}
	promised := s.Promised(topic, slices.Sorted(maps.Keys(w.flow)), writers)
	return slices.MinFunc(promised, func(a, b plan.Watermark) int { return cmp.Compare(a.Time, b.Time) }).Time
}

// owed returns a function that reports whether a task in the current stage has yet to commit its input topic's watermark.
// The watermark matters only if it makes a result due, either in that task or downstream.
func (w *Wait) owed(s *Snapshot) func(Position) bool {
	later := slices.Concat(w.stages[1:]...)
	due := int64(0)
	for _, topic := range later {
		for i := range s.Topics[topic] {
			due = plan.EarlierDue(due, s.Topics[topic][i].Checkpoint.Input.Due())
		}
	}
	return func(at Position) bool {
		m := &s.Topics[at.Topic][at.Partition].Checkpoint
		watermark := w.watermarks[at.Topic]
		passesOn := func(topic string) bool {
			_, promises := m.Task.Promises.For(topic)
			return promises && slices.Contains(w.flow[at.Topic], topic) && s.Topics[topic][0].Checkpoint.Input.Writers != nil
		}
		dueHere := m.Input.Due() != 0 && m.Input.Due() <= watermark
		dueDownstream := due != 0 && due <= watermark
		matters := dueHere || (dueDownstream && slices.ContainsFunc(later, passesOn))
		return matters && m.Input.Applied().Time < watermark
	}
}
