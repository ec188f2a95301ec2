package cut

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/engine/task"
)

// ReadAheadTopics returns the inputs in which the rebuild can read further than the serving program. Include their
// last stable offsets in the serving program's snapshot. Otherwise the cutover will wait for the producers' open
// transactions.
func (r *Rebuild) ReadAheadTopics() []string {
	return append(slices.Concat(r.merged...), r.loadToEnd...)
}

// headStarts returns how far the rebuild may read past the serving program in each input. Inputs that are merged by
// event time all advance to the greatest time that any of their partitions has reached.
func (p *Position) headStarts() map[string]*task.HeadStartLimit {
	starts := map[string]*task.HeadStartLimit{}
	for _, group := range p.merged {
		time := max(p.greatestTime(group), p.wantedTime(group))
		for _, topic := range group {
			if starts[topic] == nil {
				starts[topic] = &task.HeadStartLimit{Available: readableEnds(p.served.Topics[topic])}
			}
			starts[topic].Time = max(starts[topic].Time, time)
		}
	}
	return starts
}

// wantedTime returns the greatest event time that the inputs' tasks are waiting for; see
// [checkpoint.Work.WantedHorizon]. That time may come from a record with a wrong timestamp, so use it only to decide
// how far to read.
func (p *Position) wantedTime(inputs []string) (time int64) {
	for _, topic := range inputs {
		for _, at := range p.rebuilt.Topics[topic] {
			time = max(time, at.Checkpoint.Work.WantedHorizon-1)
		}
	}
	return time
}

// greatestTime returns the greatest partition time that the rebuild has committed in some inputs.
func (p *Position) greatestTime(inputs []string) (time int64) {
	for _, topic := range inputs {
		for _, at := range p.rebuilt.Topics[topic] {
			if clock := at.Checkpoint.Input.Clock; clock != nil {
				time = max(time, clock.Time.Time)
			}
		}
	}
	return time
}

func readableEnds(partitions []progress.Partition) []int64 {
	ends := make([]int64, len(partitions))
	for i, at := range partitions {
		ends[i] = at.Stable
		if at.Stable == progress.Unknown {
			ends[i] = at.End
		}
	}
	return ends
}
