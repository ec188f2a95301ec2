package watermark

import (
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
)

func TestPartitionTime(t *testing.T) {
	const written = 1000 // the Kafka timestamp of all records
	for name, c := range map[string]struct{ events, want []int64 }{
		"never goes back":          {[]int64{50, 40, 60}, []int64{50, 50, 60}},
		"the first one is no jump": {[]int64{900}, []int64{900}},
		"ahead of its record":      {[]int64{1011, 1010, 1011}, []int64{-1, 1010, 1010}},
		"a single jump":            {[]int64{10, 500, 20, 500}, []int64{10, 10, 20, 20}},
		"a confirmed jump":         {[]int64{10, 500, 490, 510}, []int64{10, 10, 500, 510}},
		"only jumps":               {[]int64{10, 300, 600, 900}, []int64{10, 10, 300, 600}},
		"a jump and a smaller one": {[]int64{10, 900, 300, 310}, []int64{10, 10, 10, 310}},
		"records that do not move": {[]int64{10, 500, plan.NoTime, 500}, []int64{10, 10, 10, 500}},
	} {
		p, got := NoRecords, []int64(nil)
		for _, at := range c.events {
			p, _ = p.After(at, written, plan.Guards{AheadMS: 10, JumpMS: 100})
			got = append(got, p.Time)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: times %v, want %v", name, got, c.want)
		}
	}
}

func TestMinimumSkipsOnlyWhatItRemembers(t *testing.T) {
	m := NewMinimum(plan.NoTime, 3)
	expect := func(want int64, idle ...int) {
		t.Helper()
		if m.SkipIdle(func(part int) bool { return slices.Contains(idle, part) }); m.Value().Time != want {
			t.Errorf("the minimum is %d, want %d", m.Value().Time, want)
		}
	}
	m.Set(0, plan.Watermark{Time: 10})
	m.Set(1, plan.Watermark{Time: 20})
	expect(plan.NoTime, 2) // the times may be newer than the proof
	expect(10, 2)
	expect(20, 0, 1, 2)
	m.Set(2, plan.Watermark{Time: 5, Busy: true})
	m.Set(1, plan.Watermark{Time: 90})
	expect(20)
	expect(20, 0, 2)
	m.Set(2, plan.Watermark{Time: 30})
	m.Set(0, plan.Watermark{Time: 40})
	expect(30)
}

// chain is an input topic "in", a repartition, and an ordered sub-topology behind it.
func chain() *Tracker {
	between := plan.Topic{Name: "r", Internal: true}
	return NewTracker(&plan.Physical{SubTopologies: []plan.SubTopology{
		{ID: 0, Sources: []plan.Source{{Topic: plan.Topic{Name: "in"}, Timed: true}}, Sinks: []plan.Sink{{Topic: between, Feeds: []int{0}}}},
		{ID: 1, Sources: []plan.Source{{Topic: between, Timed: true, Ordered: true}}},
	}}, "app", 1, Limits{Order: 100 * time.Millisecond, Idle: time.Second})
}

func lookAt(now int64, in, between Partition) *Look {
	return &Look{Began: now, Ended: now, Topics: map[string][]Partition{"in": {in}, "app-r-repartition": {between}}}
}

func TestProofOfOrder(t *testing.T) {
	tracker := chain()
	for _, step := range []struct {
		now                   int64
		in, between           Partition
		due, needed, complete int64
	}{
		{1000, Partition{End: 5}, Partition{End: 1}, -1, -1, 0},
		{1099, Partition{Committed: 5, End: 5}, Partition{End: 3}, -1, -1, 0}, // producers have 1 ms left
		{1100, Partition{Committed: 5, End: 7}, Partition{End: 3}, -1, -1, 0},
		{1150, Partition{Committed: 7, End: 9, Calling: 1120}, Partition{End: 4}, -1, -1, 0},
		{1160, Partition{Committed: 7, End: 9}, Partition{End: 6}, 1, 6, 0},
		{1300, Partition{Committed: 9, End: 9}, Partition{Committed: 3, End: 8}, 6, 8, 1000},
	} {
		p := tracker.Observe(lookAt(step.now, step.in, step.between))
		due, needed := int64(-1), int64(-1)
		if in := p.Inputs[0]; in.Due != nil {
			due, needed = in.Due[0], in.Needed[0]
		}
		if due != step.due || needed != step.needed || p.Complete != step.complete {
			t.Errorf("at %d: due %d, needed %d, complete %d, want %+v", step.now, due, needed, p.Complete, step)
		}
	}
}

func TestIdleTimeBeginsAgain(t *testing.T) {
	tracker := chain()
	expect := func(now int64, in Partition, want bool) {
		t.Helper()
		if got := tracker.Observe(lookAt(now, in, Partition{})).Inputs[0]; got.IdleWriters[0] != want || got.Idle[0] != want {
			t.Errorf("at %d: %+v, want idle: %v", now, got, want)
		}
	}
	expect(1000, Partition{End: 1}, false)
	expect(5000, Partition{End: 1}, false) // a backlog or an open transaction
	expect(6000, Partition{Committed: 1, End: 1}, false)
	expect(7000, Partition{Committed: 1, End: 1}, true)
	expect(8000, Partition{Committed: 2, End: 2}, false) // a record came and went between two looks
	tracker.Fail()
	expect(9000, Partition{Committed: 2, End: 2}, false)
	expect(9999, Partition{Committed: 2, End: 2}, false)
	expect(10000, Partition{Committed: 2, End: 2}, true)
}
