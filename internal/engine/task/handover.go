package task

import "github.com/leatlog/leat/internal/engine/plan"

// A task is quiet if the app had processed all input quietMS and two snapshots ago, and the task has read and written at most quietRecords
// since the proof before that. The second condition ends the quiet as soon as a backlog arrives, and before any snapshot has shown it.
const (
	quietMS      = 3000
	quietRecords = 200
)

// output is what a sink knows for [plan.Handover].
type output struct {
	plan.OutputProgress
	// records are the numbers of read and written records at the last two changes of Complete, the earlier one first.
	records [2]uint64
}

var _ plan.HandoverContext = taskContext{}

// followOutputs takes the latest proofs about the topics that the task writes.
func (t *Task) followOutputs(p *plan.Progress) {
	t.pauseMS = p.PauseMS
	for i, proven := range p.Outputs {
		o := &t.sinks[i].output
		if proven.Complete != o.Complete {
			o.records = [2]uint64{o.records[1], t.records + t.emitted}
		}
		o.OutputProgress = proven
	}
}

// Promise implements plan.HandoverContext.
func (c taskContext) Promise(sink int) (watermark int64, quiet bool) {
	t, o := c.t, &c.t.sinks[sink].output
	return o.Watermark, t.records+t.emitted-o.records[0] <= quietRecords && o.Complete > 0 && t.cfg.WallTime()-o.Complete <= quietMS+2*t.pauseMS
}
