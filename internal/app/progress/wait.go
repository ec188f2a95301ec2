package progress

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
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
// after them, and so on, stage by stage (see [plan.Flow.Stages]):
//
//	snapshot   orders           by-city-repartition       rows-sink
//	1          41 of 42
//	2          42 of 42   ->    ends at 90, 85 are done
//	3                           95 of 90             ->   ends at 30, 28 are done
//	4                                                     31 of 30: included
//
// Each stage waits for fixed offsets, so records that arrive later do not prolong it. In an idle app, one snapshot proves all
// stages. Committed offsets survive crashes and rebalances, so it does not matter which process has a task.
type Wait struct {
	// First is the snapshot in which the first stage was done. A finished wait covers all positions that it does not lack.
	First *Snapshot
	// Ends are the ends of the later stages. The results lie before them.
	Ends []Position

	stages  [][]string
	needed  []Position // in stages[0]
	skipped int        // the number of stages at the end that are not waited for
}

// NewWait begins to wait until the app has committed all results. If to is not nil, it waits only until they have arrived in
// these topics.
func NewWait(flow plan.Flow, at Position, to []string) *Wait {
	w := &Wait{stages: flow.Stages(at.Topic, to), needed: []Position{at}}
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
		w.First, w.stages, w.needed = cmp.Or(w.First, s), w.stages[1:], nil
		if len(w.stages) == 0 {
			break
		}
		for _, topic := range w.stages[0] {
			for i, end := range s.Ends(topic) {
				w.needed = append(w.needed, Position{topic, int32(i), end})
			}
		}
		w.Ends = append(w.Ends, w.needed...)
	}
	w.First = cmp.Or(w.First, s)
	return Position{}, true
}
