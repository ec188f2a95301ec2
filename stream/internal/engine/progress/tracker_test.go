package progress

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// chain returns a tracker for an ordered sub-topology that reads the topic "in" through a repartition.
func chain() *Tracker {
	repartition := plan.Topic{Name: "r", Internal: true}
	return NewTracker(&plan.Physical{SubTopologies: []plan.SubTopology{
		{ID: 0, Sources: []plan.Source{{Topic: plan.Topic{Name: "in"}, Timed: true}}, Sinks: []plan.Sink{{Topic: repartition, Feeds: []int{0}}}},
		{ID: 1, Sources: []plan.Source{{Topic: repartition, Timed: true, Ordered: true}}, Operators: []plan.Operator{{ReadsClock: true}}},
	}}, "app", 1, Limits{Order: 100 * time.Millisecond, Idle: time.Second})
}

func snapshotAt(now int64, in, behind Partition) *Snapshot {
	return &Snapshot{Began: now, Ended: now, Topics: map[string][]Partition{"in": {in}, between: {behind}}}
}

func TestProofOfOrder(t *testing.T) {
	tracker := chain()
	for _, step := range []struct {
		now                int64
		in, between        Partition
		due, needed, clock int64
	}{
		{1000, Partition{End: 5}, Partition{End: 1}, -1, -1, 0},
		{1099, Partition{Committed: 5, End: 5}, Partition{End: 3}, -1, -1, 999}, // producers have 1 ms left
		{1100, Partition{Committed: 5, End: 7}, Partition{End: 3}, -1, -1, 999},
		{1150, Partition{Committed: 7, End: 9, Calling: 1120}, Partition{End: 4}, -1, -1, 999},
		{1160, Partition{Committed: 7, End: 9}, Partition{End: 6}, 1, 6, 1000},
		{1300, Partition{Committed: 9, End: 9}, Partition{Committed: 3, End: 8}, 6, 8, 1200},
	} {
		p := tracker.Observe(snapshotAt(step.now, step.in, step.between))
		due, needed := int64(-1), int64(-1)
		if in := p.Inputs[0]; in.Due != nil {
			due, needed = in.Due[0], in.Needed[0]
		}
		if due != step.due || needed != step.needed || p.Clock.Proven != step.clock {
			t.Errorf("at %d: due %d, needed %d, clock %d, want %+v", step.now, due, needed, p.Clock.Proven, step)
		}
	}
}

// The end offset includes the records of an open transaction, which no task can read yet.
func TestClockWaitsForAnOpenTransaction(t *testing.T) {
	tracker := chain()
	for _, now := range []int64{1000, 60000} {
		if p := tracker.Observe(snapshotAt(now, Partition{Committed: 3, Stable: 3, End: 5}, Partition{})); p.Clock.Proven != 0 {
			t.Errorf("at %d, the clock has passed the open transaction: %+v", now, p.Clock)
		}
	}
	p := tracker.Observe(snapshotAt(61000, Partition{Committed: 6, Stable: 6, End: 9}, Partition{End: 2})) // the next one is open
	if p.Clock.Proven != 59900 || p.Inputs[0].ClockEnds[0] != 2 {
		t.Errorf("after the transaction, the progress is %+v", p)
	}
}

// A record that circles forever must hold the clock back for one lap only.
func TestClockWaitsForOneLapOfACycle(t *testing.T) {
	loop := plan.Topic{Name: "in"}
	tracker := NewTracker(&plan.Physical{SubTopologies: []plan.SubTopology{{
		Sources: []plan.Source{{Topic: loop, Feedback: true}}, Sinks: []plan.Sink{{Topic: loop}}, Operators: []plan.Operator{{ReadsClock: true}},
	}}}, "app", 0, Limits{})
	if p := tracker.Observe(snapshotAt(1000, Partition{End: 1}, Partition{})); p.Clock.Proven != 0 {
		t.Errorf("the clock doesn't wait for the record's next lap: %+v", p)
	}
	p := tracker.Observe(snapshotAt(2000, Partition{Committed: 1, End: 2}, Partition{}))
	if p.Clock.Proven != 1000 || p.Inputs[0].ClockEnds[0] != 2 {
		t.Errorf("after one lap, the progress is %+v", p)
	}
}

func TestIdleTimeBeginsAgain(t *testing.T) {
	tracker := chain()
	expect := func(now int64, in Partition, want bool) {
		t.Helper()
		if got := tracker.Observe(snapshotAt(now, in, Partition{})).Inputs[0]; got.Idle[0] != want {
			t.Errorf("at %d: %+v, want idle: %v", now, got, want)
		}
	}
	expect(1000, Partition{End: 1}, false)
	expect(5000, Partition{End: 1}, false) // a backlog or an open transaction
	expect(6000, Partition{Committed: 1, End: 1}, false)
	expect(7000, Partition{Committed: 1, End: 1}, true)
	expect(8000, Partition{Committed: 2, End: 2}, false) // a record came and went between two snapshots
	tracker.Fail()
	expect(9000, Partition{Committed: 2, End: 2}, false)
	expect(9999, Partition{Committed: 2, End: 2}, false)
	expect(10000, Partition{Committed: 2, End: 2}, true)

	tracker.Fail()
	acrossOutage := snapshotAt(11000, Partition{Committed: 2, End: 2}, Partition{})
	acrossOutage.Ended = 50000
	tracker.Observe(acrossOutage)
	expect(50999, Partition{Committed: 2, End: 2}, false)
	expect(51000, Partition{Committed: 2, End: 2}, true)
}

// twoRepartitions returns a tracker for a sub-topology that is downstream of two repartitions.
func twoRepartitions() *Tracker {
	p := chain().plan
	second := plan.Topic{Name: "s", Internal: true}
	p.SubTopologies[1].Sinks = []plan.Sink{{Topic: second, Feeds: []int{0}}}
	p.SubTopologies = append(p.SubTopologies, plan.SubTopology{ID: 2, Sources: []plan.Source{{Topic: second, Timed: true, Ordered: true, Held: true}}})
	return NewTracker(p, "app", 2, Limits{Idle: time.Second})
}

const last = "app-s-repartition"

// writer returns a partition without unread records, whose task has applied one watermark and promised another for a topic.
func writer(topic string, applied, promised plan.Watermark) Partition {
	return Partition{Checkpoint: checkpoint.Checkpoint{
		Task:  checkpoint.Task{Commits: 1, Promises: checkpoint.Promises{}.With(topic, promised)},
		Input: checkpoint.Input{Writers: &checkpoint.Writers{Applied: applied}},
	}}
}

// The first task holds a window. It emits that while the second one still works on earlier records, and has never heard of it.
func TestProofOfOrderNamesResultsThatAnEarlierStageHeld(t *testing.T) {
	tracker := twoRepartitions()
	at10 := plan.Watermark{Time: 10}
	observe := func(now int64, first plan.Watermark, committed, end int64) plan.InputProgress {
		second := writer(last, at10, at10)
		second.Committed = committed
		second.End = end
		s := snapshotAt(now, writer(between, plan.Watermark{}, first), second)
		s.Topics[last] = []Partition{{}}
		return tracker.Observe(s).Inputs[0]
	}
	observe(1000, plan.Watermark{Time: 10, Due: 20}, 0, 1)
	if in := observe(1050, at10, 1, 2); in.Needed == nil || in.Withheld.Due != 20 {
		t.Errorf("the first proof is %+v, want one without the result that was due at 20", in)
	}
	if in := observe(1100, at10, 2, 2); in.Withheld != (plan.Watermark{}) {
		t.Errorf("a later proof leaves out %+v", in.Withheld)
	}
}

func TestWriterIsNotIdleBeforeItHasCommittedItsOwnWatermark(t *testing.T) {
	promised := plan.Watermark{Time: 50, Due: 60}
	for applied, want := range map[plan.Watermark]bool{{Time: 10, Due: 60}: false, {Time: 50}: false, promised: true} {
		tracker := twoRepartitions()
		idle := false
		for now := int64(1000); now < 5000; now += 1000 {
			s := snapshotAt(now, writer(between, plan.Watermark{}, promised), writer(last, applied, applied))
			s.Topics[last] = []Partition{{}}
			idle = tracker.Observe(s).Inputs[0].Idle[0]
		}
		if idle != want {
			t.Errorf("with %+v applied, the last topic is idle: %t", applied, idle)
		}
	}
}

// An app at rest reads only the ends of the partitions that it knows. That must not let it pass an idle one while another is new.
func TestOnlyACompleteSnapshotFindsIdlePartitions(t *testing.T) {
	tracker := chain()
	for _, step := range []struct {
		now  int64
		want bool
	}{{1000, false}, {1999, false}, {2000, true}, {2500, false}, {60_000, false}} {
		s := snapshotAt(step.now, Partition{Committed: 1, End: 1}, Partition{})
		if tracker.FindsIdle(s) != step.want {
			t.Errorf("at %d, FindsIdle is not %t", step.now, step.want)
		}
		tracker.Observe(s)
	}
}

func TestPromisesThatNoLongerHold(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Partition)
		want   plan.Watermark
	}{
		"they hold":          {func(*Partition) {}, plan.Watermark{Time: 50}},
		"other graces":       {func(p *Partition) { p.Checkpoint.Task.Graces = 7 }, plan.Watermark{Time: plan.NoTime, Busy: true}},
		"an added partition": {func(p *Partition) { p.Unclaimed = true }, plan.Watermark{Time: plan.NoTime}},
	} {
		in := writer(between, plan.Watermark{}, plan.Watermark{Time: 50})
		c.change(&in)
		if got := chain().Observe(snapshotAt(1000, in, Partition{})).Inputs[0].Writers.Watermark; got != c.want {
			t.Errorf("%s: the watermark is %+v, want %+v", name, got, c.want)
		}
	}
}

func TestIdleTimeBeginsWhenAnInputIsBack(t *testing.T) {
	tracker := chain()
	observe := func(now, fed int64) plan.Progress {
		s := snapshotAt(now, Partition{}, Partition{})
		s.Fed = map[string]int64{"in": fed}
		return tracker.Observe(s)
	}
	observe(1000, 1000)
	observe(2000, 0)
	observe(8000, 0)
	if p := observe(9000, 9000); p.Inputs[0].Idle[0] || p.Clock.Available != 9000 {
		t.Errorf("when the source is back: %+v", p)
	}
	if p := observe(10_000, 10_000); !p.Inputs[0].Idle[0] || p.Clock.Available != 9000 {
		t.Errorf("after the idle time: %+v", p)
	}
}

func TestClockStaysBeforeUpstreamTimers(t *testing.T) {
	p := chain().plan
	p.SubTopologies[0].Operators = []plan.Operator{{ReadsClock: true}}
	upstream, downstream := NewTracker(p, "app", 0, Limits{}), NewTracker(p, "app", 1, Limits{})
	for due, want := range map[int64]int64{0: 9000, 5000: 4999, 9000: 8999, 9001: 9000} {
		s := snapshotAt(9000, writer(checkpoint.ClockTimers, plan.Watermark{}, plan.Watermark{Due: due}), Partition{})
		if own, got := upstream.Observe(s).Clock.Proven, downstream.Observe(s).Clock.Proven; own != 9000 || got != want {
			t.Errorf("with a timer at %d, its own clock is at %d, and the downstream clock at %d, want %d", due, own, got, want)
		}
	}
}
