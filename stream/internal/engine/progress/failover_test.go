package progress

import (
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// led returns a partition with replicas on the brokers 1, 2 and 3.
func led(leader, epoch int32, isr ...int32) client.PartitionState {
	return client.PartitionState{Leader: leader, LeaderEpoch: epoch, Replicas: []int32{1, 2, 3}, ISR: isr}
}

var (
	healthy     = led(1, 4, 1, 2, 3)
	lostLeader  = led(2, 5, 2, 3)
	leaderIsOut = led(-1, 5, 1)
)

// failoverWorld passes snapshots of the app from [chain] to its Failovers. Its times are in seconds.
type failoverWorld struct {
	Failovers
	in, between client.PartitionState
	silent      []int32
	// end is the high watermark of "in", and appended the end of its leader's log.
	end, appended int64
}

func newFailoverWorld(timeout time.Duration) *failoverWorld {
	return &failoverWorld{Failovers: NewFailovers(chain().plan, Limits{Failover: timeout}), in: healthy, between: healthy}
}

func (w *failoverWorld) isSilent(broker int32) bool { return slices.Contains(w.silent, broker) }

func (w *failoverWorld) fail(now int64) { w.Fail(time.Unix(now, 0), w.isSilent) }

func (w *failoverWorld) look(began, ended int64) *Snapshot {
	s := snapshotAt(began*1000, Partition{Committed: w.end, End: w.end}, Partition{})
	s.Appended = map[client.Partition]int64{{Topic: "in"}: w.appended}
	s.Ended = ended * 1000
	s.IDs = map[string][16]byte{"in": {}, between: {}}
	s.Metadata = map[string]*client.Topic{"in": {Partitions: []client.PartitionState{w.in}}, between: {Partitions: []client.PartitionState{w.between}}}
	if w.in.Leader < 0 {
		s.Topics["in"][0].End = Unknown
		s.Appended = nil
	}
	return w.Observe(s, time.Unix(ended, 0), w.isSilent)
}

func TestFailoverWaits(t *testing.T) {
	// Each event begins after a snapshot at second 0, and is over at second 100.
	for name, c := range map[string]struct {
		event func(w *failoverWorld)
		want  int64
	}{
		"nothing happens":      {func(*failoverWorld) {}, 0},
		"an orderly move":      {func(w *failoverWorld) { w.in = led(2, 5, 1, 2, 3) }, 6},
		"a refusing leader":    {func(w *failoverWorld) { w.fail(95); w.in = lostLeader }, 6},
		"a short restart":      {func(w *failoverWorld) { w.in.LeaderEpoch++ }, 6},
		"a long restart":       {func(w *failoverWorld) { w.fail(5); w.in.LeaderEpoch++ }, 12},
		"a silent leader":      {func(w *failoverWorld) { w.silent = []int32{1}; w.fail(95); w.in = lostLeader }, 75},
		"an unneeded follower": {func(w *failoverWorld) { w.silent = []int32{3}; w.in.ISR = []int32{1, 2} }, 0},
		"an unseen failure":    {func(w *failoverWorld) { w.silent = []int32{1}; w.in = lostLeader }, 75},
		"a suspended app":      {func(w *failoverWorld) { w.fail(100) }, 1},
		"a slow snapshot":      {func(w *failoverWorld) { w.look(97, 100) }, 1},
		"a slow cluster":       {func(w *failoverWorld) { w.look(90, 95); w.look(95, 100) }, 0},
		"a jittery cluster":    {func(w *failoverWorld) { w.look(90, 95); w.look(95, 95); w.look(95, 100) }, 0},
		"a short cut-off":      {func(w *failoverWorld) { w.silent = []int32{1, 2, 3}; w.fail(90); w.silent = nil }, 16},
		"a long cut-off":       {func(w *failoverWorld) { w.silent = []int32{1, 2, 3}; w.fail(5); w.silent = nil }, 75},
		"an internal leader":   {func(w *failoverWorld) { w.silent = []int32{3}; w.fail(95); w.between = led(2, 5, 1, 2) }, 1},
		"a start":              {func(w *failoverWorld) { w.Forget() }, 0},
		"a start in the wait":  {func(w *failoverWorld) { w.Forget(); w.silent = []int32{1}; w.in = lostLeader }, 75},
		"a start in a stop":    {func(w *failoverWorld) { w.Forget(); w.in = lostLeader }, 6},
		"a start with the first leader": {func(w *failoverWorld) {
			w.Forget()
			w.silent = []int32{3}
			w.in = led(1, 0, 1, 2)
		}, 0},
		"a late election": {func(w *failoverWorld) {
			w.silent = []int32{1}
			w.in = leaderIsOut
			w.look(10, 10)
			w.look(99, 99)
			w.in = lostLeader
		}, 75},
		"a silent leader that returns": {func(w *failoverWorld) {
			w.silent = []int32{1}
			w.in = lostLeader
			w.fail(90)
			w.look(100, 100)
			w.in.ISR = []int32{1, 2, 3}
		}, 16},
		"a silent leader that is replaced": {func(w *failoverWorld) {
			w.silent = []int32{1}
			w.fail(95)
			w.in = lostLeader
			w.in.Replicas = []int32{2, 3, 4}
		}, 75},
		"a silent leader that is replaced at once": {func(w *failoverWorld) {
			w.look(98, 98)
			w.silent = []int32{1}
			w.in = lostLeader
		}, 75},
		"a follower that has blocked producers": {func(w *failoverWorld) {
			w.appended = 1
			w.look(90, 90)
			w.look(99, 99)
			w.end = 1
		}, 1},
		"a second silent leader": {func(w *failoverWorld) {
			w.silent = []int32{1, 2}
			w.in = lostLeader
			w.look(50, 50)
			w.in = led(3, 6, 3)
		}, 75},
	} {
		for _, timeout := range []int64{75, 3} {
			w := newFailoverWorld(time.Duration(timeout) * time.Second)
			w.look(0, 0)
			c.event(w)
			now := int64(100)
			for now < 1000 && w.look(now, now).feedIsBehind("in") {
				now++
			}
			if want := min(c.want, timeout); now-100 != want || len(w.Pending) > 0 {
				t.Errorf("after %s, with a timeout of %d s: waited %d s, want %d s; pending: %v", name, timeout, now-100, want, w.Pending)
			}
		}
	}
}

// The end offsets may be from the snapshot's beginning, when producers still held their records.
func TestFailoverHoldsASnapshotThatBeganBeforeItsEnd(t *testing.T) {
	w := newFailoverWorld(time.Minute)
	w.look(0, 0)
	w.silent = []int32{1}
	w.in = lostLeader
	w.look(10, 10)
	w.look(10, 50)
	if !w.look(50, 80).feedIsBehind("in") {
		t.Error("the wait has ended")
	}
}

func TestFailoverSkipsTopicsThatOnlyTheAppWrites(t *testing.T) {
	sources := []plan.Source{{Topic: plan.Topic{Name: "in"}}, {Topic: plan.Topic{Name: "fed"}}, {Topic: plan.Topic{Name: "letters"}, Redrive: true}}
	p := &plan.Physical{SubTopologies: []plan.SubTopology{{Sources: sources}}, Feeds: []plan.Feed{{Topic: "fed"}}}
	if got := NewFailovers(p, DefaultLimits).Topics; !slices.Equal(got, []string{"in"}) {
		t.Errorf("watches %q", got)
	}
}

func TestFailoverHoldsBackTimeDownstreamOfARepartition(t *testing.T) {
	w, tracker := newFailoverWorld(time.Minute), chain()
	w.look(0, 0)
	w.silent = []int32{1}
	w.in = lostLeader
	for now := int64(10); now <= 70; now++ {
		p := tracker.Observe(w.look(now, now))
		hasAdvanced := p.Inputs[0].Due != nil || p.Inputs[0].Idle[0] || p.Clock.Proven != 0
		if now < 70 && hasAdvanced {
			t.Fatalf("at second %d: %+v", now, p)
		}
	}
	if p := tracker.Observe(w.look(71, 71)); p.Inputs[0].Due == nil || !p.Inputs[0].Idle[0] || p.Clock.Proven == 0 {
		t.Errorf("after the wait: %+v", p)
	}
}

func TestTimeWaitsForRecordsThatAreNotReplicated(t *testing.T) {
	w, tracker := newFailoverWorld(time.Minute), chain()
	for _, step := range []struct{ now, end, appended, proven int64 }{
		{10, 0, 0, 10},
		{11, 0, 1, 10},
		{12, 1, 2, 11}, // followers that are always a little behind delay the clock by one snapshot
		{13, 2, 3, 12},
		{14, 2, 4, 12}, // a follower is silent
		{40, 2, 4, 12},
		{41, 2, 2, 0}, // the log is truncated, and producers get a moment to resend
		{42, 2, 2, 42},
	} {
		w.end = step.end
		w.appended = step.appended
		if got, want := tracker.Observe(w.look(step.now, step.now)).Clock.Proven, max(0, step.proven*1000-100); got != want {
			t.Errorf("at second %d, the clock is at %d, want %d", step.now, got, want)
		}
	}
}
