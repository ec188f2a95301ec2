package symptom

import (
	"slices"
	"time"
)

// A queue is anything in which work can wait: a partition, the calls of an operator, a restore. There is one rule for all of them.
// A queue is stuck if work has waited in it for some time, and nothing has moved. It falls behind if its backlog keeps growing.
type queue struct {
	Stall
	// waits reports whether there is work. moves is any number that changes with progress.
	waits    bool
	moves    int64
	patience time.Duration
	// others is such a number for the work that the queue lets go first, or 0.
	others int64
	// backlog is set for a partition. excused says that it may grow, because the records wait for their turn.
	backlog *Partition
	excused bool
	// task is set if this is the queue of the task itself.
	task *Task
}

// history is what is known about a queue since it was last empty.
type history struct {
	moves, others int64
	still         time.Duration // the time without a move
	trend         trend
	behind        [len(scales)]bool
	// hang is nil until a worker has been stuck in the task.
	hang *hang
}

// observe takes the state of a queue after some more time, and reports whether it is stuck.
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

// A backlog grows if its smallest size has risen over four consecutive periods. The smallest, because input often comes in bursts, and an
// app keeps up if it has worked off each burst before the next one. Periods of one patience notice an overload soon, and those of ten
// notice it if the bursts are minutes apart.
const (
	periods = 4
	// These are numbers of samples.
	shortPeriod = 3
	longPeriod  = 10 * shortPeriod
)

var scales = [...]int{shortPeriod, longPeriod}

// trend has samples of a backlog, the oldest first.
type trend []sample

type sample struct {
	end, lag int64
	// excused says, for each scale, whether the backlog had a good reason to grow.
	excused [len(scales)]bool
}

func (s sample) done() int64 { return s.end - s.lag }

func (t *trend) add(s sample) {
	*t = append(*t, s)
	if len(*t) > periods*longPeriod {
		*t = slices.Delete(*t, 0, 1)
	}
}

// old reports whether the backlog has records that are older than the patience. The lag of a busy app also grows whenever its load
// rises, but its records are never old.
func (t trend) old() bool {
	return len(t) > shortPeriod && t[len(t)-1].done() < t[len(t)-1-shortPeriod].end
}

// grows reports whether the backlog has grown although the reader has advanced in each period. A reader with rarer steps, such as a sink
// with slow writes, needs several of them to reach its usual lag.
//
// The samples can miss the moment at which the backlog is smallest. If a sink writes every 25 seconds, the smallest sample of a period
// rises and falls by what arrives between two samples, although the sink keeps up. So the growth must be more than that. It is measured from
// the second period, because the first one can be the start, at which there was no backlog yet.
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
	return 2*excused < periods*period && leasts[periods-1]-leasts[1] > betweenSamples
}

// shrinks reports whether the backlog is smaller than in all of some samples before.
func (t trend) shrinks(samples int) bool {
	now := t[len(t)-1]
	earlier := t[max(0, len(t)-1-samples) : len(t)-1]
	return !slices.ContainsFunc(earlier, func(s sample) bool { return s.lag <= now.lag })
}
