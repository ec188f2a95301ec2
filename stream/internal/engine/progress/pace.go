package progress

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// Pace decides when an app reads its next snapshot.
//
// Windows and ordered operators often need a snapshot before they can proceed. But a complete snapshot costs about
// 200 bytes per partition, and even an incremental one makes every task check its watermarks. So the pause between
// snapshots adapts to the app's activity:
//
//	ordered records are waiting   until a task commits, or else 50 ms
//	offsets are changing          50 ms if all partitions change, and longer if only a few do
//	the app is stuck              the same as if only a few partitions changed
//	the app is at rest            seconds, and only the inputs' end offsets are read, see [Step.Probe]
//
// The pause is at least 0.1 ms per partition, which caps the traffic at about 2 MB per second.
type Pace struct {
	// Inputs are the topics that the app reads and does not own.
	Inputs []string
	// Ended is set once the input has ended. Tasks then need a few more snapshots to come to rest.
	Ended bool

	ordered []string
	// shortest is the pause while all offsets are changing. longestRest caps the pause at rest, so that idle timeouts and
	// wall-time operators aren't delayed. allowance is Limits.Order.
	shortest, longestRest, allowance time.Duration

	last   *Snapshot
	failed bool
	// partitions counts all partitions in the last snapshot, and inputs counts only the input partitions. changes is the
	// rate of changed partitions per second between the last two snapshots. changedAt is the wall time of the last
	// snapshot that showed a change.
	partitions, inputs int
	changes            float64
	changedAt          int64
	// waits is set if an ordered source had unprocessed records. behind is set if any source did.
	waits, behind bool
}

const (
	leastPause, leastPerPartition = 10 * time.Millisecond, 100 * time.Microsecond
	hurriedPause, calmPause       = 50 * time.Millisecond, 500 * time.Millisecond
	activePerPartition            = 4 * time.Millisecond
	restPerInput, longestRest     = 20 * time.Millisecond, 5 * time.Second
	// LagInterval is the time between lag measurements. It also caps the pause between an active app's snapshots.
	LagInterval = 2 * time.Second
)

// NewPace returns the pace of an app that has no snapshot yet.
func NewPace(p *plan.Physical, app string, limits Limits) *Pace {
	pace := &Pace{shortest: LagInterval, longestRest: longestRest, allowance: limits.Order}
	for _, sub := range p.SubTopologies {
		if sub.NeedsProgress() {
			pace.shortest = min(pace.shortest, calmPause)
		}
		if slices.ContainsFunc(sub.Operators, func(o plan.Operator) bool { return o.Clock == prop.ClockWhenIdle }) {
			pace.longestRest = 0
		}
		for _, s := range sub.Sources {
			if s.Timed {
				pace.longestRest = min(pace.longestRest, cmp.Or(s.IdleTimeout, limits.Idle)/6)
			}
			if s.Ordered {
				pace.ordered = append(pace.ordered, s.FullName(app))
			}
			if !s.Internal {
				pace.Inputs = append(pace.Inputs, s.FullName(app))
			} else if s.Timed {
				pace.shortest = hurriedPause
			}
		}
	}
	return pace
}

// Fail records that a snapshot could not be read, so that the next attempt waits a little. Call Forget instead when
// the process deliberately stops reading snapshots.
func (p *Pace) Fail() {
	p.last = nil
	p.failed = true
}
func (p *Pace) Forget() {
	p.last = nil
	p.failed = false
}

// Observe records the next snapshot, which must include the end offsets of all topics that tasks read.
func (p *Pace) Observe(s *Snapshot) {
	before := cmp.Or(p.last, &Snapshot{Began: s.Began})
	changed := 0
	p.last = s
	p.partitions = 0
	p.inputs = 0
	p.waits = false
	p.behind = false
	for topic := range s.IDs {
		partitions := s.Topics[topic]
		earlier := before.Topics[topic]
		ordered := slices.Contains(p.ordered, topic)
		p.partitions += len(partitions)
		if slices.Contains(p.Inputs, topic) {
			p.inputs += len(partitions)
		}
		for i := range partitions {
			now := &partitions[i]
			if i >= len(earlier) || now.End != earlier[i].End || now.Committed != earlier[i].Committed || now.Checkpoint.Task.Commits != earlier[i].Checkpoint.Task.Commits {
				changed++
				p.changedAt = s.Began
			}
			p.waits = p.waits || (ordered && now.Behind(now.End))
			p.behind = p.behind || now.Behind(now.End) || now.End == Unknown || now.Calling != 0
		}
	}
	p.changes = float64(changed) * 1000 / float64(max(1, s.Began-before.Began))
}

// Signs summarizes task activity since the last snapshot began.
type Signs struct {
	// Committed is set if a task has committed. Hurried is set if a task has records that it can't process until a
	// snapshot shows that no earlier ones are coming.
	Committed, Hurried bool
}

// Step describes the next snapshot.
type Step struct {
	// Pause is how long to wait after the previous snapshot has finished.
	Pause time.Duration
	// Probe is set if no task has any work. It is then enough to read the inputs' end offsets: if they haven't changed,
	// nothing else has.
	Probe bool
	// Heeds marks the kinds of task activity that would shorten the pause.
	Heeds Signs
}

// Next decides when and how to read the next snapshot. Call it again whenever signs changes.
func (p *Pace) Next(signs Signs) Step {
	if p.last == nil && p.failed {
		return Step{Pause: calmPause}
	} else if p.last == nil {
		return Step{}
	}
	n := time.Duration(p.partitions)
	least := max(leastPause, n*leastPerPartition)
	hurried := max(hurriedPause, least)
	longest := max(p.shortest, least, min(n*activePerPartition, LagInterval))
	stalled := time.Duration(p.last.Began-p.changedAt)*time.Millisecond > time.Second+p.allowance
	switch {
	case (p.waits || signs.Hurried) && signs.Committed:
		return Step{Pause: least}
	case p.Ended, p.waits && !stalled, signs.Hurried && !p.waits:
		return Step{Pause: hurried}
	case p.changes > 0:
		// Solve for pause = shortest / f, where f is the fraction of partitions that change during the pause.
		balanced := time.Duration(math.Sqrt(p.shortest.Seconds()*float64(p.partitions)/p.changes) * float64(time.Second))
		return Step{Pause: min(max(balanced, p.shortest, least), longest), Heeds: Signs{Hurried: true}}
	case signs.Committed:
		return Step{Pause: max(p.shortest, least)}
	case p.behind:
		return Step{Pause: max(longest, calmPause), Heeds: Signs{Committed: true, Hurried: !p.waits}}
	}
	cheap := min(time.Duration(p.inputs)*restPerInput, longestRest)
	return Step{Pause: max(min(max(LagInterval, cheap), p.longestRest), calmPause, cheap/2), Probe: true, Heeds: Signs{true, true}}
}
