package progress

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// Limits specifies how long tasks wait for a quiet input.
type Limits struct {
	// Order is how long an ordered task waits for earlier records that are not written yet.
	Order time.Duration
	// Idle is how long a quiet partition holds back watermarks, unless its source sets its own idle timeout.
	Idle time.Duration
}

// DefaultLimits apply unless the app configures its own.
var DefaultLimits = Limits{Order: 100 * time.Millisecond, Idle: 30 * time.Second}

// maxRounds limits the number of concurrent proofs of order, which show that no earlier record is still upstream.
// Proofs overlap so that a new record's proof can start without waiting for the previous one to finish.
const maxRounds = 16

// Tracker turns snapshots into the [plan.Progress] of one sub-topology. Package watermark explains its proofs. It is not
// safe for concurrent use.
type Tracker struct {
	// Ended is set once the input has ended. A fully read partition then becomes idle after only Limits.Order.
	Ended bool

	plan   *plan.Physical
	app    string
	sub    *plan.SubTopology
	limits Limits
	// all lists the sub-topology's sources and every topic upstream of them, grouped into stages. ordered lists only the
	// stages upstream of the ordered sources.
	all, ordered [][]string
	// merged lists the stages upstream of the ordered sources, followed by those sources themselves.
	merged [][]string
	// complete is the running round that will advance Progress.Complete, or nil. rounds holds the running proofs of
	// order, oldest first.
	complete *round
	rounds   []*round
	quiet    map[string][]quiet
	// written tracks the upstream repartition topics and the sub-topology's own outputs, by full name.
	written map[string]*written
	// available is the wall time since which the cluster has been reachable, or 0 during an outage.
	available int64
	last      int64 // when the last snapshot finished
	progress  plan.Progress
	// idleAt is the wall time at which the next input partition becomes idle if nothing changes, or 0.
	idleAt int64
	// drainBegan is the wall time of the first snapshot in which a drain needed input, or 0. drainEnd is the snapshot after
	// which the drain accepts no more input, or nil.
	drainBegan int64
	drainEnd   *Snapshot
}

// quiet tracks how long a partition has been without new records.
type quiet struct {
	end int64
	// drained is set if the app has processed all of the partition's records. since is the wall time at which this quiet
	// period began.
	drained bool
	since   int64
	idle    bool
}

// round follows the records that existed at one moment through the app, stage by stage. Once a stage has committed
// its records, their results must lie below the next stage's end offsets, which become the new targets.
type round struct {
	first  *Snapshot
	stages [][]string
	// targets holds the end offsets that stages[0] must commit. It is nil until the round starts.
	targets *Snapshot
	// reached is the wall time at which stages[0] reached its targets, or 0.
	reached int64
	// withheld holds each repartition topic's watermark, merged over all snapshots that have served as targets. Only
	// proofs of order use it.
	withheld map[string]plan.Watermark
}

// NewTracker returns the tracker of a sub-topology.
func NewTracker(p *plan.Physical, app string, sub int, limits Limits) *Tracker {
	t := &Tracker{plan: p, app: app, sub: &p.SubTopologies[sub], limits: limits, quiet: map[string][]quiet{}}
	t.all = p.Upstream(app, sub, func(plan.Source) bool { return true })
	t.merged = p.Upstream(app, sub, func(s plan.Source) bool { return s.Ordered })
	t.ordered = t.merged[:len(t.merged)-1] // omit the task's own sources: it can't commit them until the proof is done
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

// Fail records that a snapshot could not be read. Producers may have been unable to write too, so all idle timeouts
// restart.
func (t *Tracker) Fail() {
	clear(t.quiet)
	t.complete = nil
	t.rounds = nil
	t.available = 0
}

// FindsIdle reports whether a further partition's idle timeout has expired by the time of s. That would advance
// watermarks, so the caller must take a full snapshot. Checking only the known end offsets ([Step.Probe]) could miss
// records in newly added partitions.
func (t *Tracker) FindsIdle(s *Snapshot) bool { return t.idleAt != 0 && s.Began >= t.idleAt }

// Observe processes the next snapshot, which it retains, and returns the updated progress. The result is immutable,
// so other goroutines can read it.
func (t *Tracker) Observe(snapshot *Snapshot) plan.Progress {
	if snapshot.Began < t.last { // the clock was set back: start over rather than wait for it to catch up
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
		for n, p := range snapshot.Topics[topic] { // a truncated log can end below the committed offset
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

// withheld describes the results that upstream operators were still holding during a completed proof.
//
// A proof follows only the records in topics. An open window two repartitions upstream isn't in any topic, and the
// tasks in between may not have reported it yet. So withheld examines the writers of every upstream topic.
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
		for _, topic := range r.stages[0] {
			now, then := snapshot.Topics[topic], r.targets.Topics[topic]
			for i, p := range now[:min(len(now), len(then))] {
				if p.Behind(min(then[i].End, p.End)) { // the end offset drops if the topic is recreated
					return false
				}
				if p.Calling != 0 && (oldestCall == 0 || p.Calling < oldestCall) {
					oldestCall = p.Calling
				}
			}
		}
		// A committed record may still be waiting for an asynchronous call. The stage isn't finished until such calls have
		// returned.
		r.reached = cmp.Or(r.reached, snapshot.Ended)
		if oldestCall != 0 && oldestCall <= r.reached {
			return false
		}
		r.stages = r.stages[1:]
		r.targets = snapshot
		r.reached = 0
	}
	return true
}

// idleness finds the partitions that are idle at one snapshot.
type idleness struct {
	*Tracker
	snapshot *Snapshot
	// done marks the topics that have already been updated.
	done map[string]bool
}

// update determines which partitions are idle, in a source and everything upstream of it.
//
// An input partition is idle once it has had no unprocessed records for the idle time, unless its feed is behind. A
// repartition topic's partition is idle if it has no unprocessed records and all writers are idle.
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
		sorted := in.Unsorted != nil && in.ReadUntil() > p.Committed && in.ReadUntil() == p.End // the sorter releases its last records only once the partition is idle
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

// lead returns the greatest event time seen in the given topics, and whether they have unprocessed records.
func (s *Snapshot) lead(leaders []string) (time int64, rising bool) {
	for _, topic := range leaders {
		for _, p := range s.Topics[topic] {
			time = max(time, p.Checkpoint.Input.Seen)
			rising = rising || p.Behind(p.End)
		}
	}
	return time, rising
}

// reached returns the minimum watermark over a source's active partitions, or the maximum if all are idle. Call
// update first.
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
