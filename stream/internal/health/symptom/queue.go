package symptom

import (
	"slices"
	"time"
)

// A queue is anything in which work can wait: a partition, the calls of an operator, a restore. There is one rule for all of them.
// A queue is stuck if work has waited in it for some time, and nothing has moved. It falls behind if its backlog keeps growing.
type queue struct {
	Stall
	// waits reports whether the queue holds work. moves is any number that changes when the queue makes progress.
	waits    bool
	moves    int64
	patience time.Duration
	// others tracks the progress of other work that this queue is yielding to, or is 0. A change also counts as progress.
	others int64
	// backlog is set if the queue is a partition. excused means that the backlog is allowed to grow, because its records
	// are being held back for ordering.
	backlog *Partition
	excused bool
	// task is set if the queue tracks whether a task's worker is running it at all. It is used to take a stack trace.
	task *Task
}

// history is what is known about a queue since it was last empty.
type history struct {
	moves, others int64
	still         time.Duration // time since the last progress
	trend         trend
	behind        [len(scales)]bool
	// hang is set when a worker gets stuck in the task, and cleared by [Stalls.noteEndedHangs].
	hang *hang
}

// observe updates the history with the queue's current state, and reports whether the queue is stuck.
func (h *history) observe(q *queue, elapsed time.Duration) bool {
	h.still += elapsed
	if q.moves != h.moves {
		h.moves = q.moves
		h.still = 0
	}
	if q.others != 0 && q.others != h.others {
		h.others = q.others
		h.still = 0
	}
	return h.still >= q.patience
}

// fallsBehind reports whether the backlog has grown steadily, and has not begun to shrink since then.
func (h *history) fallsBehind() bool {
	for scale, period := range scales {
		h.behind[scale] = h.trend.old() && (h.behind[scale] || h.trend.grows(scale)) && !h.trend.shrinks(max(period, periods*shortPeriod))
	}
	return slices.Contains(h.behind[:], true)
}

// A backlog counts as growing if its minimum has risen over four consecutive periods. The minimum is used because
// input often comes in bursts, and an app is keeping up as long as it clears each burst before the next. Short
// periods (30 seconds by default) detect an overload quickly. Long periods (five minutes) detect it even if the
// bursts are minutes apart.
const (
	periods = 4
	// Period lengths, in samples.
	shortPeriod = 3
	longPeriod  = 10 * shortPeriod
)

var scales = [...]int{shortPeriod, longPeriod}

// trend has samples of a backlog, the oldest first.
type trend []sample

type sample struct {
	end, lag int64
	// excused marks a sample in which backlog growth is expected and shouldn't be reported. It has one entry for short
	// periods and one for long periods.
	excused [len(scales)]bool
}

func (s sample) done() int64 { return s.end - s.lag }

func (t *trend) add(s sample) {
	*t = append(*t, s)
	if len(*t) > periods*longPeriod {
		*t = slices.Delete(*t, 0, 1)
	}
}

// old reports whether the backlog has records that have waited longer than Limits.Patience. This tells an overloaded
// app from a merely busy one, whose lag also grows with the load but whose records never wait long.
func (t trend) old() bool {
	return len(t) > shortPeriod && t[len(t)-1].done() < t[len(t)-1-shortPeriod].end
}

// grows reports whether the backlog has grown even though the reader advanced in every period. A reader that advances
// less often, such as a sink with slow writes, needs several steps just to reach its normal lag.
//
// Sampling can miss the moment when the backlog is smallest. If a sink writes every 25 seconds and keeps up, a
// period's minimum still fluctuates by the number of records that arrive between two samples. The growth must exceed
// that number. It is measured from the second period, because the first may include the app's start, when there was
// no backlog.
//
// A rush of two periods can raise four minimums, if the backlog had a few records before it and is still large after
// it. So the backlog must have been significant in the second period, which puts the last period after such a rush.
// And within the last period, it must still be growing at half its earlier pace. It isn't enough that it doesn't shrink:
// after a rush, one partition's backlog stays level while the spare capacity goes to another's.
func (t trend) grows(scale int) bool {
	period := scales[scale]
	if len(t) < periods*period {
		return false
	}
	excused := 0
	before := int64(-1)
	done := int64(-1)
	recent := t[len(t)-periods*period:]
	var leasts []int64
	for samples := range slices.Chunk(recent, period) {
		least := samples[0].lag
		for _, s := range samples {
			least = min(least, s.lag)
			if s.excused[scale] {
				excused++
			}
		}
		last := samples[period-1]
		if least <= before || last.done() <= done {
			return false
		}
		before = least
		done = last.done()
		leasts = append(leasts, least)
	}
	betweenSamples := (recent[len(recent)-1].end - recent[0].end) / int64(len(recent)-1)
	growth := leasts[periods-1] - leasts[1]
	isSignificant := leasts[1] > betweenSamples && growth > betweenSamples
	earlierPace := float64(growth) / float64((periods-2)*period)
	lastPace := float64(recent[len(recent)-1].lag-leasts[periods-1]) / float64(period-1)
	return isSignificant && lastPace >= earlierPace/2 && 2*excused < periods*period
}

// shrinks reports whether the backlog is now smaller than in each of the given number of preceding samples.
func (t trend) shrinks(samples int) bool {
	now := t[len(t)-1]
	earlier := t[max(0, len(t)-1-samples) : len(t)-1]
	return !slices.ContainsFunc(earlier, func(s sample) bool { return s.lag <= now.lag })
}
