package progress

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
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
const maxRounds = 16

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
	// merged is ordered with the ordered sources themselves.
	merged [][]string
	// complete is the proof for Progress.Complete that is in progress, or nil. rounds are the proofs of order, oldest first.
	complete *round
	rounds   []*round
	quiet    map[string][]quiet
	// written has the repartition topics in front of the sub-topology and the topics that it writes, by their full names.
	written map[string]*written
	// available is Progress.Available for the next proof, or 0 during an outage.
	available int64
	last      int64 // the end of the last snapshot
	progress  plan.Progress
	// idleAt is the wall time at which the next input partition becomes idle if nothing changes, or 0.
	idleAt int64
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
	// withheld has the watermarks of the repartition topics at all snapshots that were targets, merged. Only a proof of order has it.
	withheld map[string]plan.Watermark
	// horizon is the least [Partition.Horizon] that applied when a stage finished, or 0.
	horizon int64
}

// NewTracker returns the tracker of a sub-topology.
func NewTracker(p *plan.Physical, app string, sub int, limits Limits) *Tracker {
	t := &Tracker{plan: p, app: app, sub: &p.SubTopologies[sub], limits: limits, quiet: map[string][]quiet{}}
	t.all = p.Upstream(app, sub, func(plan.Source) bool { return true })
	t.merged = p.Upstream(app, sub, func(s plan.Source) bool { return s.Ordered })
	t.ordered = t.merged[:len(t.merged)-1] // the task cannot commit the records that wait for the proof
	t.written = map[string]*written{}
	for _, s := range t.sub.Sources {
		if s.Internal && s.Timed {
			t.follow(s.FullName(app))
		}
	}
	for _, s := range t.sub.Sinks {
		if len(s.Feeds) > 0 {
			t.follow(s.FullName(app))
		}
	}
	return t
}

// Topics returns the full names of the topics that a snapshot must have.
func (t *Tracker) Topics() []string {
	topics := slices.Concat(t.all...)
	for _, s := range t.sub.Sources {
		topics = append(topics, s.Leaders...)
	}
	for _, w := range t.written {
		topics = append(topics, slices.Concat(w.stages...)...)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// Fail records that a snapshot could not be read. Producers may have been unable to write, so the idle time begins again.
func (t *Tracker) Fail() {
	clear(t.quiet)
	t.complete = nil
	t.rounds = nil
	t.available = 0
}

// FindsIdle reports whether a snapshot in which nothing has changed would make a further partition idle. That moves watermarks, so it
// must be more than a probe, which would overlook the records in added partitions.
func (t *Tracker) FindsIdle(s *Snapshot) bool { return t.idleAt != 0 && s.Began >= t.idleAt }

// Observe takes the next snapshot, which it keeps, and returns the progress. The result never changes, so other goroutines can
// read it.
func (t *Tracker) Observe(snapshot *Snapshot) plan.Progress {
	if snapshot.Began < t.last { // the clock was set back, and proofs must not wait until it has caught up
		t.Fail()
	}
	t.last = snapshot.Ended
	t.idleAt = 0
	if t.available == 0 {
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
	idle := idleness{t, snapshot, map[string]bool{}}
	for i, s := range t.sub.Sources {
		if !s.Timed {
			continue
		}
		in := &inputs[i]
		topic := s.FullName(t.app)
		idle.update(s)
		in.Ends = nil
		in.Idle = nil
		in.Reached = idle.reached(s)
		for n, p := range snapshot.Topics[topic] { // a log that has lost offsets ends before the committed one
			in.Ends = append(in.Ends, max(p.End, p.Committed))
			in.Idle = append(in.Idle, t.quiet[topic][n].idle)
		}
		in.Lead, in.Rising = snapshot.lead(s.Leaders)
		if s.Follows && !slices.Contains(in.Idle, false) {
			in.Reached = max(in.Reached, in.Lead)
		}
		if s.Internal {
			in.Writers = t.written[topic].Writers
		}
	}
	if proven := t.proveOrder(snapshot); proven != nil {
		for i, s := range t.sub.Sources {
			topic := s.FullName(t.app)
			if s.Ordered {
				inputs[i].Due = proven.first.Ends(topic)
				inputs[i].Needed = snapshot.Ends(topic)
				inputs[i].Horizon = proven.horizon
				inputs[i].Withheld = t.withheld(proven, s)
			}
		}
	}
	t.progress.Outputs = make([]plan.OutputProgress, len(t.sub.Sinks))
	for i, s := range t.sub.Sinks {
		if len(s.Feeds) > 0 {
			w := idle.writers(s.FullName(t.app))
			t.progress.Outputs[i] = plan.OutputProgress{Watermark: w.Time, Complete: w.complete}
		}
	}
	t.progress.Snapshots++
	t.progress.Inputs = inputs
	t.progress.Ended = t.Ended
	return t.progress
}

func (t *Tracker) proveComplete(snapshot *Snapshot) {
	if r := t.complete; r.advance(snapshot) {
		t.progress.Complete = r.first.fedUntil(t.all...)
		t.progress.Available = t.available
		t.complete = nil
	}
}

// proveOrder advances the proofs of order and starts another one. It returns the latest proof that is complete now, or nil.
func (t *Tracker) proveOrder(snapshot *Snapshot) (proven *round) {
	pending := t.rounds[:0]
	for _, r := range t.rounds {
		if t.advanceOrder(r, snapshot) {
			proven = r
		} else {
			pending = append(pending, r)
		}
	}
	clear(t.rounds[len(pending):]) // releases the snapshots of the completed proofs
	t.rounds = pending
	if len(t.rounds) < maxRounds {
		r := &round{first: snapshot, stages: t.ordered, withheld: map[string]plan.Watermark{}}
		if t.advanceOrder(r, snapshot) {
			return r
		}
		t.rounds = append(t.rounds, r)
	}
	return proven
}

// advanceOrder advances one proof of order, and reports whether it is complete. The proof starts once producers and feeds have
// had Limits.Order to write their earlier records.
func (t *Tracker) advanceOrder(r *round, snapshot *Snapshot) bool {
	if r.targets == nil {
		if snapshot.fedUntil(t.merged...) < r.first.Ended+t.limits.Order.Milliseconds() {
			return false
		}
		r.targets = snapshot
	}
	passed := r.advance(snapshot)
	if r.targets == snapshot && !passed {
		for topic, w := range t.written {
			r.withheld[topic] = r.withheld[topic].Merge(w.underWay())
		}
	}
	return passed
}

// withheld returns [plan.InputProgress.Withheld] for a proof that the last snapshot has completed.
//
// The proof has followed the records that were in the topics. But an open window two repartitions earlier is in no topic, and the tasks in
// between may not have passed on the news of it yet. So this looks at the writers of all earlier topics, too.
func (t *Tracker) withheld(r *round, source plan.Source) (w plan.Watermark) {
	if !source.Internal {
		return w
	}
	own := t.written[source.FullName(t.app)]
	w = own.Watermark
	for next := slices.Clone(own.feeds); len(next) > 0; next = next[1:] {
		topic := next[0].FullName(t.app)
		if next[0].Internal {
			w = w.Merge(r.withheld[topic]).Merge(t.written[topic].underWay())
			next = append(next, t.written[topic].feeds...)
		}
	}
	w.Time = 0
	return w
}

// advance reports whether the records have passed all stages.
func (r *round) advance(snapshot *Snapshot) bool {
	for len(r.stages) > 0 {
		oldestCall := int64(0)
		horizon := r.horizon
		for _, topic := range r.stages[0] {
			now, then := snapshot.Topics[topic], r.targets.Topics[topic]
			for i, p := range now[:min(len(now), len(then))] {
				if p.Behind(min(then[i].End, p.End)) { // the end goes back if the topic is created again
					return false
				}
				horizon = plan.EarlierDue(horizon, p.Horizon)
				if p.Calling != 0 && (oldestCall == 0 || p.Calling < oldestCall) {
					oldestCall = p.Calling
				}
			}
		}
		// A committed record can still wait for an asynchronous call.
		r.reached = cmp.Or(r.reached, snapshot.Ended)
		if oldestCall != 0 && oldestCall <= r.reached {
			return false
		}
		r.stages = r.stages[1:]
		r.targets = snapshot
		r.reached = 0
		r.horizon = horizon
	}
	return true
}

// idleness finds the partitions that are idle at one snapshot.
type idleness struct {
	*Tracker
	snapshot *Snapshot
	// done has the topics whose partitions are up to date.
	done map[string]bool
}

// update updates the partitions of a source and of all sources that feed it.
//
// A partition of an input topic is idle if it has been drained for the idle time, unless its feed is behind. A partition of a
// repartition topic is idle if it is drained and all writers are idle.
func (d idleness) update(s plan.Source) {
	topic := s.FullName(d.app)
	if d.done[topic] {
		return
	}
	d.done[topic] = true
	now := d.snapshot.Began
	fedUntil := d.snapshot.fedUntil([]string{topic})
	expectsMore := d.snapshot.feedIsBehind(topic) && !d.Ended
	wait := cmp.Or(s.IdleTimeout.Milliseconds(), max(d.limits.Idle.Milliseconds(), s.DisorderMS))
	if s.Internal {
		expectsMore = !d.writers(topic).idle
		wait = 0
	} else if d.Ended {
		wait = min(wait, d.limits.Order.Milliseconds())
	}
	quietSince := now
	if !s.Internal {
		quietSince = max(now, d.available) // this snapshot may have begun during an outage, when producers couldn't write
	}
	partitions := make([]quiet, len(d.snapshot.Topics[topic]))
	copy(partitions, d.quiet[topic])
	for i, p := range d.snapshot.Topics[topic] {
		in := &p.Checkpoint.Input
		sorted := in.Unsorted != nil && in.ReadUntil() > p.Committed && in.ReadUntil() == p.End // the remaining records wait for this idleness
		q := &partitions[i]
		drained := (sorted || (!p.Behind(p.End) && p.Unread != Postponed)) && p.Calling == 0
		if !drained || !q.drained || q.end != p.End {
			*q = quiet{end: p.End, drained: drained, since: quietSince}
		}
		q.idle = drained && !expectsMore && fedUntil-q.since >= wait
		if drained && !expectsMore && !q.idle {
			d.idleAt = plan.EarlierDue(d.idleAt, q.since+wait)
		}
	}
	d.quiet[topic] = partitions
}

// lead returns [plan.InputProgress.Lead] and Rising.
func (s *Snapshot) lead(leaders []string) (time int64, rising bool) {
	for _, topic := range leaders {
		for _, p := range s.Topics[topic] {
			time = max(time, p.Checkpoint.Input.Seen)
			rising = rising || p.Behind(p.End)
		}
	}
	return time, rising
}

// reached returns [plan.InputProgress.Reached] without its leaders, for a source whose partitions are up to date.
func (d idleness) reached(s plan.Source) int64 {
	topic := s.FullName(d.app)
	leastActive, greatest := int64(math.MaxInt64), int64(0)
	for i, p := range d.snapshot.Topics[topic] {
		greatest = max(greatest, p.Checkpoint.Input.Reached)
		if !d.quiet[topic][i].idle {
			leastActive = min(leastActive, p.Checkpoint.Input.Reached)
		}
	}
	return min(leastActive, greatest)
}
