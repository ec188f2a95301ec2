package task

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
)

// ending finds out when the watermarks of a task have come to rest after the end of its input.
//
// One step past idle partitions uses the watermarks that the task had at the step before. So a step that moves nothing proves
// nothing yet. Two in a row do, if all inputs are idle and a commit has passed the latest watermarks through the operators.
type ending struct {
	begun bool
	// read is the sum of the offsets of the inputs at the last change, and commits the number of commits before it.
	read, commits int64
	// quiet counts the steps since the commit of that change.
	quiet int
}

// noteSkip follows a step past the partitions that were idle at a snapshot. moved says whether it has moved a watermark.
func (t *Task) noteSkip(p *plan.Progress, moved bool) {
	e := &t.ending
	isActive := func(i int) bool {
		source := t.queues[i].source
		if source.Follows { // any partition can still move the time of this one
			return slices.Contains(p.Inputs[i].Idle, false) || p.Inputs[i].Rising
		}
		return source.Timed && !source.Redrive && !ofPartition(t, p.Inputs[i].Idle, false)
	}
	switch read := t.readOffsets(); {
	case !p.Ended:
		*e = ending{}
	case !e.begun, moved, read != e.read:
		*e, t.dirty = ending{begun: true, read: read, commits: t.commits}, true
	case t.commits == e.commits, slices.ContainsFunc(t.inputs, isActive):
		e.quiet = 0
	default:
		e.quiet++
	}
}

func (t *Task) readOffsets() (sum int64) {
	for _, i := range t.inputs {
		sum += t.queues[i].read()
	}
	return sum
}

// AtRest reports whether the task has committed all that is due at the end of its input: no watermark moves without a further
// record. See [plan.Progress.Ended].
func (t *Task) AtRest() bool {
	return !t.follows || t.ending.quiet >= 2 && t.ending.read == t.readOffsets() && t.followed == t.cfg.Progress().Snapshots
}
