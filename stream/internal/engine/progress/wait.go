package progress

import (
	"cmp"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Position is an offset in a partition. It mirrors stream.Position.
type Position struct {
	Topic     string
	Partition int32
	Offset    int64
}

// Processed returns the offset below which the app has processed every record in the position's partition.
func (s *Snapshot) Processed(at Position) int64 { return s.Topics[at.Topic][at.Partition].Processed }

// Lacks reports whether any record before a position is still unprocessed. The snapshot must include the position's
// partition.
func (s *Snapshot) Lacks(at Position) bool { return s.Processed(at) < at.Offset }

// Wait detects when all records before a position have passed through an app.
//
// A task commits a record's offset only after its results are replicated. So once the offset is committed, the
// results lie below the current end offsets of the next topics downstream. Wait then waits for those end offsets to
// be committed, and so on, stage by stage (see [manifest.Flow.Stages]):
//
//	snapshot   orders           by-city-repartition       rows-sink
//	1          41 of 42
//	2          42 of 42   ->    ends at 90, 85 are done
//	3                           95 of 90             ->   ends at 30, 28 are done
//	4                                                     31 of 30: included
//
// The records also advance the next topic's watermark, which can close windows even in partitions that they never
// reach. So each stage also waits for the tasks that hold such windows, see [Wait.owed].
//
// Each stage waits for fixed offsets, so later records don't prolong the wait. In an idle app, one snapshot completes
// all stages. Committed offsets survive crashes and rebalances, so it doesn't matter which process runs a task.
type Wait struct {
	// First is the snapshot in which the first stage completed. A finished wait also covers every other position that was
	// processed in First.
	First *Snapshot
	// Ends holds the end offsets of the downstream stages. All results lie below them.
	Ends []Position

	flow       manifest.Flow
	stages     [][]string
	needed     []Position       // the offsets that stages[0] must reach
	watermarks map[string]int64 // the watermarks that the readers of stages[0] must apply
	skipped    int              // the number of trailing stages to ignore
}

// NewWait returns a wait that ends when the app has committed all results of the records before at. If to isn't nil,
// the wait ends as soon as the results have reached those topics.
func NewWait(flow manifest.Flow, at Position, to []string) *Wait {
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

// watermarkOf returns the minimum committed watermark over a topic's writers.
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
