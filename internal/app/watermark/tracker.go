package watermark

import (
	"cmp"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
)

// Look is what the cluster says about the partitions of [Tracker.Topics].
//
// The committed offsets must be read before the ends. Then the results of all committed records lie before the ends of
// the next topics, and a record that is still under way lies between a committed offset and an end.
type Look struct {
	// Began is the wall time before the first request, in milliseconds since the Unix epoch.
	Began int64
	// Ended is the wall time after the last response.
	Ended int64
	// Topics has the partitions of each topic, by its full name.
	Topics map[string][]Partition
}

// Add adds the next partition of a topic. note is the metadata of its committed offset.
func (l *Look) Add(topic string, committed int64, metadata string, end int64) {
	calling := plan.ParseCommitMetadata(metadata).UnfinishedSince(int32(len(l.Topics[topic])))
	l.Topics[topic] = append(l.Topics[topic], Partition{Committed: committed, Calling: calling, End: end})
}

// Partition is a partition in a [Look].
type Partition struct {
	// Committed is the offset that the app has committed, or 0. Calling is [plan.CommitMetadata.UnfinishedSince].
	Committed, Calling int64
	// End is the end of the log, including the records of open transactions.
	End int64
}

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

// Tracker turns looks at the cluster into the [plan.Progress] of one sub-topology. It is not safe for concurrent use.
type Tracker struct {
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
	// available is Progress.Available for the next proof, or 0 during an outage.
	available int64
	ended     int64 // of the last look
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
	first  *Look
	stages [][]string
	// targets has the ends that the first of the stages must commit. It is nil before the round has started.
	targets *Look
	// reached is the wall time at which it had committed them, or 0.
	reached int64
}

// NewTracker returns the tracker of a sub-topology.
func NewTracker(p *plan.Physical, app string, sub int, limits Limits) *Tracker {
	t := &Tracker{plan: p, app: app, sub: &p.SubTopologies[sub], limits: limits, quiet: map[string][]quiet{}}
	t.all = p.Upstream(app, sub, func(plan.Source) bool { return true })
	t.ordered = p.Upstream(app, sub, func(s plan.Source) bool { return s.Ordered })
	t.ordered = t.ordered[:len(t.ordered)-1] // the task cannot commit the records that wait for the proof
	return t
}

// Topics returns the full names of the topics that a look must have.
func (t *Tracker) Topics() []string { return slices.Concat(t.all...) }

// Fail notes that a look has failed. Producers may have been unable to write, so the idle time begins again.
func (t *Tracker) Fail() {
	clear(t.quiet)
	t.complete, t.rounds, t.available = nil, nil, 0
}

// Observe takes the next look, which it keeps, and returns the progress. The result never changes, so other goroutines can
// read it.
func (t *Tracker) Observe(look *Look) plan.Progress {
	if look.Began < t.ended { // the clock was set back, and proofs must not wait until it has caught up
		t.Fail()
	}
	if t.ended = look.Ended; t.available == 0 {
		t.available = look.Ended // not Began, which may be during the outage
	}
	if t.complete != nil {
		t.proveComplete(look)
	}
	if t.complete == nil {
		t.complete = &round{first: look, stages: t.all, targets: look}
		t.proveComplete(look)
	}
	inputs := make([]plan.InputProgress, len(t.sub.Sources))
	copy(inputs, t.progress.Inputs)
	if proven := t.proveOrder(look); proven != nil {
		for i, s := range t.sub.Sources {
			inputs[i].Due, inputs[i].Needed = ends(proven, s.FullName(t.app)), ends(look, s.FullName(t.app))
		}
	}
	idle := idleness{t, look, map[string][]bool{}}
	for i, s := range t.sub.Sources {
		if s.Timed {
			inputs[i].Ends, inputs[i].IdleWriters, inputs[i].Idle = ends(look, s.FullName(t.app)), idle.writers(s), nil
			for _, q := range t.quiet[s.FullName(t.app)] {
				inputs[i].Idle = append(inputs[i].Idle, q.idle)
			}
		}
	}
	t.progress.Snapshots++
	t.progress.Inputs = inputs
	return t.progress
}

func (t *Tracker) proveComplete(look *Look) {
	if r := t.complete; r.advance(look) {
		t.progress.Complete, t.progress.Available, t.complete = r.first.Began, t.available, nil
	}
}

// proveOrder advances the proofs of order and starts another one. It returns the first look of the latest proof that is
// complete now, or nil.
func (t *Tracker) proveOrder(look *Look) (proven *Look) {
	done := func(r *round) bool {
		if r.targets == nil && look.Began >= r.first.Ended+t.limits.Order.Milliseconds() {
			r.targets = look
		}
		if r.targets == nil || !r.advance(look) {
			return false
		}
		proven = r.first
		return true
	}
	t.rounds = slices.DeleteFunc(t.rounds, done)
	if r := (&round{first: look, stages: t.ordered}); len(t.rounds) < maxRounds && !done(r) {
		t.rounds = append(t.rounds, r)
	}
	return proven
}

// advance reports whether the records have passed all stages.
func (r *round) advance(look *Look) bool {
	for ; len(r.stages) > 0; r.stages, r.targets, r.reached = r.stages[1:], look, 0 {
		oldestCall := int64(0)
		for _, topic := range r.stages[0] {
			now, then := look.Topics[topic], r.targets.Topics[topic]
			for i, p := range now[:min(len(now), len(then))] {
				if p.Committed < min(then[i].End, p.End) { // the end goes back if the topic is created again
					return false
				}
				if p.Calling != 0 && (oldestCall == 0 || p.Calling < oldestCall) {
					oldestCall = p.Calling
				}
			}
		}
		// A committed record can still wait for an asynchronous call.
		if r.reached = cmp.Or(r.reached, look.Ended); oldestCall != 0 && oldestCall <= r.reached {
			return false
		}
	}
	return true
}

func ends(look *Look, topic string) []int64 {
	offsets := make([]int64, len(look.Topics[topic]))
	for i, p := range look.Topics[topic] {
		offsets[i] = p.End
	}
	return offsets
}

// idleness finds the partitions that are idle at one look.
type idleness struct {
	*Tracker
	look *Look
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
	wait := cmp.Or(s.IdleTimeout, d.limits.Idle).Milliseconds()
	if s.Internal {
		idle, wait = d.writersOf(topic), 0
	}
	d.done[topic] = idle
	now, fed := d.look.Began, slices.Contains(idle, false)
	partitions := make([]quiet, len(d.look.Topics[topic]))
	copy(partitions, d.quiet[topic])
	for i, p := range d.look.Topics[topic] {
		q, drained := &partitions[i], p.Committed >= p.End && p.Calling == 0
		if !drained || !q.drained || q.end != p.End {
			*q = quiet{end: p.End, drained: drained, since: now}
		}
		q.idle = drained && !fed && now-q.since >= wait
	}
	d.quiet[topic] = partitions
	return idle
}

// writersOf returns which writers of a repartition topic are idle: those whose partitions of all feeding sources are.
func (d idleness) writersOf(topic string) (idle []bool) {
	for i := range d.plan.SubTopologies {
		sub := &d.plan.SubTopologies[i]
		at := slices.IndexFunc(sub.Sinks, func(s plan.Sink) bool { return s.FullName(d.app) == topic })
		if at < 0 {
			continue
		}
		for _, feed := range sub.Sinks[at].Feeds {
			source := sub.Sources[feed]
			d.writers(source)
			for writer, q := range d.quiet[source.FullName(d.app)] {
				if writer == len(idle) {
					idle = append(idle, true)
				}
				idle[writer] = idle[writer] && q.idle
			}
		}
	}
	return idle
}
