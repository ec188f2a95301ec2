package progress

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
)

// Limits are the times for which tasks wait for input without records.
type Limits struct {
	// Order is how long an ordered task waits for earlier records that are not written yet.
	Order time.Duration
	// Idle is the time after which a partition stops holding back watermarks, unless its source has a time of its own.
	Idle time.Duration
}

// DefaultLimits are those of an app that sets none.
var DefaultLimits = Limits{Order: 100 * time.Millisecond, Idle: 30 * time.Second}

// maxRounds limits the proofs of order that are in progress. They overlap, so that a record does not wait for the end of a
// proof that began just before it arrived.
const maxRounds = 8

// Tracker turns snapshots into the [plan.Progress] of one sub-topology. Package watermark explains its proofs. It is not
// safe for concurrent use.
type Tracker struct {
	// Ended is set while the input counts as ended. A partition without unread records is then idle after the time of Limits.Order.
	Ended bool

	plan   *plan.Physical
	app    string
	sub    *plan.SubTopology
	limits Limits
	// all has the stages of topics up to and including the sources. ordered has those in front of the ordered sources.
	all, ordered [][]string
	// complete is the proof for Progress.Complete that is in progress, or nil. rounds are the proofs of order, oldest first.
	complete *round
	rounds   []*round
	quiet    map[string][]quiet
	outputs  []*output
	// available is Progress.Available for the next proof, or 0 during an outage.
	available int64
	last      int64 // the end of the last snapshot
	progress  plan.Progress
}

// quiet is what the tracker remembers of a partition.
type quiet struct {
	end int64
	// drained is set if the app has processed all records. It has been so, without a new record, from the wall time since.
	drained bool
	since   int64
	idle    bool
}

// round follows the records of one moment through stages of topics. When a stage has committed them, their results are
// before the ends of the next stage.
type round struct {
	first  *Snapshot
	stages [][]string
	// targets has the ends that the first of the stages must commit. It is nil before the round has started.
	targets *Snapshot
	// reached is the wall time at which it had committed them, or 0.
	reached int64
}

// NewTracker returns the tracker of a sub-topology.
func NewTracker(p *plan.Physical, app string, sub int, limits Limits) *Tracker {
	t := &Tracker{plan: p, app: app, sub: &p.SubTopologies[sub], limits: limits, quiet: map[string][]quiet{}}
	t.all = p.Upstream(app, sub, func(plan.Source) bool { return true })
	t.ordered = p.Upstream(app, sub, func(s plan.Source) bool { return s.Ordered })
	t.ordered = t.ordered[:len(t.ordered)-1] // the task cannot commit the records that wait for the proof
	t.outputs = outputsOf(p, app, t.sub)
	return t
}

// Topics returns the full names of the topics that a snapshot must have.
func (t *Tracker) Topics() []string {
	topics := slices.Concat(t.all...)
	for _, s := range t.sub.Sources {
		topics = append(topics, s.Leaders...)
	}
	for _, o := range t.outputs {
		if o != nil {
			topics = append(topics, slices.Concat(o.stages...)...)
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// Fail records that a snapshot could not be read. Producers may have been unable to write, so the idle time begins again.
func (t *Tracker) Fail() {
	clear(t.quiet)
	t.complete, t.rounds, t.available = nil, nil, 0
}

// Observe takes the next snapshot, which it keeps, and returns the progress. The result never changes, so other goroutines can
// read it.
func (t *Tracker) Observe(snapshot *Snapshot) plan.Progress {
	if snapshot.Began < t.last { // the clock was set back, and proofs must not wait until it has caught up
		t.Fail()
	}
	if t.last = snapshot.Ended; t.available == 0 {
		t.available = snapshot.Ended // not Began, which may be during the outage
	}
	if t.complete != nil {
		t.proveComplete(snapshot)
	}
	if t.complete == nil {
		t.complete = &round{first: snapshot, stages: t.all, targets: snapshot}
		t.proveComplete(snapshot)
	}
	inputs := make([]plan.InputProgress, len(t.sub.Sources))
	copy(inputs, t.progress.Inputs)
	if proven := t.proveOrder(snapshot); proven != nil {
		for i, s := range t.sub.Sources {
			inputs[i].Due, inputs[i].Needed = proven.Ends(s.FullName(t.app)), snapshot.Ends(s.FullName(t.app))
		}
	}
	idle := idleness{t, snapshot, map[string][]bool{}}
	for i, s := range t.sub.Sources {
		if s.Timed {
			inputs[i].Ends, inputs[i].IdleWriters, inputs[i].Idle = snapshot.Ends(s.FullName(t.app)), idle.writers(s), nil
			for _, q := range t.quiet[s.FullName(t.app)] {
				inputs[i].Idle = append(inputs[i].Idle, q.idle)
			}
			inputs[i].Reached = idle.reached(s)
			if inputs[i].Lead, inputs[i].Rising = snapshot.lead(s.Leaders); s.Follows && !slices.Contains(inputs[i].Idle, false) {
				inputs[i].Reached = max(inputs[i].Reached, inputs[i].Lead)
			}
		}
	}
	t.progress.Outputs = idle.observeOutputs()
	t.progress.Snapshots++
	t.progress.Inputs, t.progress.Ended = inputs, t.Ended
	return t.progress
}

func (t *Tracker) proveComplete(snapshot *Snapshot) {
	if r := t.complete; r.advance(snapshot) {
		t.progress.Complete, t.progress.Available, t.complete = r.first.Began, t.available, nil
	}
}

// proveOrder advances the proofs of order and starts another one. It returns the first snapshot of the latest proof that is
// complete now, or nil.
func (t *Tracker) proveOrder(snapshot *Snapshot) (proven *Snapshot) {
	done := func(r *round) bool {
		if r.targets == nil && snapshot.Began >= r.first.Ended+t.limits.Order.Milliseconds() {
			r.targets = snapshot
		}
		if r.targets == nil || !r.advance(snapshot) {
			return false
		}
		proven = r.first
		return true
	}
	t.rounds = slices.DeleteFunc(t.rounds, done)
	if r := (&round{first: snapshot, stages: t.ordered}); len(t.rounds) < maxRounds && !done(r) {
		t.rounds = append(t.rounds, r)
	}
	return proven
}

// advance reports whether the records have passed all stages.
func (r *round) advance(snapshot *Snapshot) bool {
	for ; len(r.stages) > 0; r.stages, r.targets, r.reached = r.stages[1:], snapshot, 0 {
		oldestCall := int64(0)
		for _, topic := range r.stages[0] {
			now, then := snapshot.Topics[topic], r.targets.Topics[topic]
			for i, p := range now[:min(len(now), len(then))] {
				if p.Behind(min(then[i].End, p.End)) { // the end goes back if the topic is created again
					return false
				}
				if p.Calling != 0 && (oldestCall == 0 || p.Calling < oldestCall) {
					oldestCall = p.Calling
				}
			}
		}
		// A committed record can still wait for an asynchronous call.
		if r.reached = cmp.Or(r.reached, snapshot.Ended); oldestCall != 0 && oldestCall <= r.reached {
			return false
		}
	}
	return true
}

// idleness finds the partitions that are idle at one snapshot.
type idleness struct {
	*Tracker
	snapshot *Snapshot
	// done has the result of writers for the topics that are up to date.
	done map[string][]bool
}

// writers updates the partitions of a source and of all sources that feed it. For a repartition topic it returns which of
// the tasks that write it are idle.
//
// A partition of an input topic is idle if it has been drained for the idle time. A partition of a repartition topic is idle
// if it is drained and all writers are idle.
func (d idleness) writers(s plan.Source) []bool {
	topic := s.FullName(d.app)
	if idle, done := d.done[topic]; done {
		return idle
	}
	var idle []bool
	wait := cmp.Or(s.IdleTimeout.Milliseconds(), max(d.limits.Idle.Milliseconds(), s.DisorderMS))
	if s.Internal {
		idle, wait = d.writersOf(topic), 0
	} else if d.Ended {
		wait = min(wait, d.limits.Order.Milliseconds())
	}
	d.done[topic] = idle
	now, fed := d.snapshot.Began, slices.Contains(idle, false)
	partitions := make([]quiet, len(d.snapshot.Topics[topic]))
	copy(partitions, d.quiet[topic])
	for i, p := range d.snapshot.Topics[topic] {
		sorted := p.Metadata.Read > p.Committed && p.Metadata.Read == p.End // the remaining records wait for this idleness
		q, drained := &partitions[i], (sorted || !p.Behind(p.End)) && p.Calling == 0
		if !drained || !q.drained || q.end != p.End {
			*q = quiet{end: p.End, drained: drained, since: now}
		}
		q.idle = drained && !fed && now-q.since >= wait
	}
	d.quiet[topic] = partitions
	return idle
}

// lead returns [plan.InputProgress.Lead] and Rising.
func (s *Snapshot) lead(leaders []string) (time int64, rising bool) {
	for _, topic := range leaders {
		for _, p := range s.Topics[topic] {
			time, rising = max(time, p.Metadata.Seen), rising || p.Behind(p.End)
		}
	}
	return time, rising
}

// reached returns [plan.InputProgress.Reached] without its leaders, for a source whose partitions are up to date.
func (d idleness) reached(s plan.Source) int64 {
	topic := s.FullName(d.app)
	leastActive, greatest := int64(math.MaxInt64), int64(0)
	for i, p := range d.snapshot.Topics[topic] {
		if greatest = max(greatest, p.Metadata.Reached); !d.quiet[topic][i].idle {
			leastActive = min(leastActive, p.Metadata.Reached)
		}
	}
	return min(leastActive, greatest)
}

// writersOf returns which writers of a repartition topic are idle: those whose partitions of all feeding sources are. A task that
// has yet to follow the time of other partitions is not, because that can close its windows and fire its timers.
func (d idleness) writersOf(topic string) (idle []bool) {
	for i := range d.plan.SubTopologies {
		sub := &d.plan.SubTopologies[i]
		var feeds []int
		for _, sink := range sub.Sinks {
			if sink.FullName(d.app) == topic {
				feeds = append(feeds, sink.Feeds...)
			}
		}
		for _, feed := range feeds {
			source := sub.Sources[feed]
			d.writers(source)
			partitions, reached := d.snapshot.Topics[source.FullName(d.app)], d.reached(source)
			for writer, q := range d.quiet[source.FullName(d.app)] {
				if writer == len(idle) {
					idle = append(idle, true)
				}
				idle[writer] = idle[writer] && q.idle && partitions[writer].Metadata.Reached >= reached
			}
		}
	}
	return idle
}
