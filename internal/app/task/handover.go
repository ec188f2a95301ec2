package task

import "github.com/leatlog/leat/internal/app/plan"

// A task is quiet if the app had processed all input quietMS ago, and the task has read and written at most quietRecords since the proof
// before that. The second condition ends the quiet as soon as a backlog arrives, and before any snapshot has shown it.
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
	return o.Watermark, t.records+t.emitted-o.records[0] <= quietRecords && o.Complete > 0 && t.cfg.WallTime()-o.Complete <= quietMS
}

// promises returns [plan.CommitMetadata.Promises]. It follows a flush.
func (t *Task) promises() plan.Promises {
	var watermarks []plan.Watermark
	for i := range t.cfg.Sub.Sinks {
		if t.cfg.Sub.Sinks[i].HandsOver && t.processor != nil {
			watermarks = append(watermarks, t.processor.Watermark(i))
		}
	}
	return plan.PromisesOf(watermarks)
}
