package progress

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// Pace decides when an app reads its next snapshot.
//
// Windows close and ordered records run only after a snapshot. But a complete snapshot costs about 200 bytes for each partition,
// and even an incremental one makes every task check its watermarks. So the pause follows what happens in the app:
//
//	records wait for their turn   as soon as a task has committed, and otherwise after 50 ms
//	offsets change                50 ms if all do, and longer the fewer do
//	the app is stuck              as if few did
//	the app rests                 seconds, and only the ends of the input topics are read, see [Step.Probe]
//
// No pause is shorter than 0.1 ms for each partition, which bounds the traffic at about 2 MB a second.
type Pace struct {
	// Inputs are the topics that the app reads and does not own.
	Inputs []string
	// Ended is set while the input counts as ended. Tasks then need a few snapshots to come to rest.
	Ended bool

	ordered []string
	// shortest is the pause if all offsets change, and longestRest what the idle times and the clock allow
	// for a resting app. allowance is Limits.Order.
	shortest, longestRest, allowance time.Duration

	last   *Snapshot
	failed bool
	// partitions and inputs count those of the last snapshot. changes is the number of partitions that had changed, for each second since
	// the one before it. changedAt is the wall time of the last snapshot in which any had.
	partitions, inputs int
	changes            float64
	changedAt          int64
	// waits is set if an ordered source had unprocessed records, and behind if any source had.
	waits, behind bool
}

const (
	leastPause, leastPerPartition = 10 * time.Millisecond, 100 * time.Microsecond
	hurriedPause, calmPause       = 50 * time.Millisecond, 500 * time.Millisecond
	activePerPartition            = 4 * time.Millisecond
	restPerInput, longestRest     = 20 * time.Millisecond, 5 * time.Second
	// LagInterval is the time between two measurements of the lag, and the longest pause of an app that does not rest.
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

// Fail records that a snapshot could not be read, and Forget that none is read for a while.
func (p *Pace) Fail() {
	p.last = nil
	p.failed = true
}
func (p *Pace) Forget() {
	p.last = nil
	p.failed = false
}

// Observe takes the next snapshot, which must have the ends of all topics that tasks read.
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

// Signs is what tasks have done since the last snapshot began.
type Signs struct {
	// Committed is set if one has committed, and Hurried if one waits for a proof of order.
	Committed, Hurried bool
}

// Step describes the next snapshot.
type Step struct {
	// Pause is the time from the end of the last one.
	Pause time.Duration
	// Probe is set if no task has anything to do. The ends of the inputs are then enough. If they are the same, so is everything else.
	Probe bool
	// Heeds has the signs that would shorten the pause.
	Heeds Signs
}

// Next describes the next snapshot. Call it again when there is another sign.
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
		// At this pause, the share of the partitions that have changed is the shortest pause divided by it.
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
