package progress

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// offsets describes a partition for [snapshotOf].
type offsets struct {
	topic          string
	committed, end int64
	metadata       checkpoint.Checkpoint
	unread         Content
}

func snapshotOf(now int64, partitions ...offsets) *Snapshot {
	s := NewSnapshot(now)
	for _, p := range partitions {
		s.IDs[p.topic] = [16]byte{1}
		s.Add(p.topic, p.committed, p.metadata, p.end).Unread = p.unread
	}
	return s
}

const between = "app-r-repartition"

// Each kind of offset is the last one in a repartition topic, and the app has committed all before it.
func TestAnswersAgreeAboutUnreadOffsets(t *testing.T) {
	for name, c := range map[string]struct {
		unread      Content
		work, waits bool
	}{
		"not inspected":        {Partition{}.Unread, true, true},
		"a transaction marker": {OnlyMarkers, false, false},
	} {
		s := snapshotOf(1000, offsets{topic: "in", committed: 1, end: 1}, offsets{topic: between, committed: 4, end: 5, unread: c.unread})
		e := NewEndOfInput(chain().plan, "app")
		_, _ = e.Observe(s, true, asItIs)
		ended, err := e.Observe(s, true, asItIs)
		tracker := chain()
		tracker.beforeClock = tracker.all // as if the task made calls
		if complete := tracker.Observe(s).Clock.Proven != 0; err != nil || ended == c.work || complete == c.work {
			t.Errorf("%s: end of input: %t (%v), complete for the tracker: %t, want %t", name, ended, err, complete, !c.work)
		}
		if waiting := s.Waiting([]manifest.WaitingPlace{{Topic: between}}); len(waiting) > 0 != c.waits {
			t.Errorf("%s: waiting %v, want any: %t", name, waiting, c.waits)
		}
	}
}

func asItIs(s *Snapshot) (*Snapshot, error) { return s, nil }

func TestAddJudgesCommits(t *testing.T) {
	heir := checkpoint.Split{From: 1, To: 2, Next: 3, End: 8}
	for name, c := range map[string]struct {
		parent, heir               checkpoint.Checkpoint
		committed, processed, call int64 // of the parent, and the call of the heir
	}{
		"without ids":                  {committed: 9, processed: 9},
		"of this topic":                {parent: checkpoint.Checkpoint{TopicID: [16]byte{1}}, committed: 9, processed: 9},
		"of a deleted topic":           {parent: checkpoint.Checkpoint{TopicID: [16]byte{2}}},
		"a new task inherits":          {heir: checkpoint.Checkpoint{Input: checkpoint.Input{Split: heir}}, committed: 9, processed: 3, call: checkpoint.LongAgo},
		"it inherited in a former one": {heir: checkpoint.Checkpoint{Input: checkpoint.Input{Split: heir}, TopicID: [16]byte{2}}, committed: 9, processed: 9},
	} {
		p := snapshotOf(0, offsets{topic: "in", committed: 9, end: 9, metadata: c.parent}, offsets{topic: "in", metadata: c.heir}).Topics["in"]
		if p[0].Committed != c.committed || p[0].Processed != c.processed || p[1].Calling != c.call {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

func TestSelectOverlooksNoPartition(t *testing.T) {
	s := snapshotOf(0, offsets{topic: "a"}, offsets{topic: "a"}, offsets{topic: "b", end: Unknown})
	for _, c := range []struct {
		topic string
		count int32
		fails bool
	}{{"a", 2, false}, {"a", 1, false}, {"a", 3, true}, {"b", 1, true}, {"deleted", 1, true}} {
		part, err := s.Select([]string{c.topic}, map[string]int32{c.topic: c.count})
		if (err != nil) != c.fails || (err == nil && len(part.Topics[c.topic]) != 2) { // also if the caller knows only one
			t.Errorf("%+v: %v, %v", c, part, err)
		}
	}
}

func TestWaiting(t *testing.T) {
	topic := manifest.WaitingPlace{Topic: between}
	store := manifest.WaitingPlace{Topic: "changelog", Store: &manifest.Store{Name: "calls", Sources: []string{"in"}}}
	holding := func(store string, id byte) checkpoint.Checkpoint {
		return checkpoint.Checkpoint{Work: checkpoint.Work{Holding: checkpoint.SetOf([]string{store})}, TopicID: [16]byte{id}}
	}
	for name, c := range map[string]struct {
		partitions []offsets
		want       []manifest.WaitingPlace
	}{
		"all is committed":      {[]offsets{{topic: between, committed: 3, end: 3}, {topic: "changelog", end: 7}}, nil},
		"one partition is not":  {[]offsets{{topic: between}, {topic: between, committed: 2, end: 3}}, []manifest.WaitingPlace{topic}},
		"one has no leader":     {[]offsets{{topic: between, end: Unknown}}, []manifest.WaitingPlace{topic}},
		"the store holds":       {[]offsets{{topic: "changelog"}, {topic: "in", metadata: holding("calls", 1)}}, []manifest.WaitingPlace{store}},
		"its input is new":      {[]offsets{{topic: "changelog"}, {topic: "in", metadata: holding("calls", 2)}}, []manifest.WaitingPlace{store}},
		"another store holds":   {[]offsets{{topic: "changelog"}, {topic: "in", metadata: holding("timers", 1)}}, nil},
		"the changelog is gone": {[]offsets{{topic: "in", metadata: holding("calls", 1)}}, nil},
	} {
		if got := snapshotOf(0, c.partitions...).Waiting([]manifest.WaitingPlace{topic, store}); !slices.Equal(got, c.want) {
			t.Errorf("%s: waiting %v, want %v", name, got, c.want)
		}
	}
}

func TestDrainIgnoresUnreadInputButIsNotIdle(t *testing.T) {
	tracker := chain()
	var p plan.Progress
	for _, now := range []int64{1000, 5000, 9000} {
		s := snapshotOf(now, offsets{topic: "in", committed: 2, end: 50}, offsets{topic: between, committed: 4, end: 4})
		p = tracker.ObserveDraining(s.Draining(tracker.plan, tracker.app))
		if s.Topics["in"][0].Unread != Records {
			t.Fatal("the snapshot, which others share, has changed")
		}
	}
	if in := p.Inputs[0]; !slices.Equal(in.Due, []int64{4}) || slices.Contains(in.Idle, true) || p.Clock.Proven != 0 || p.Horizon != 0 {
		t.Errorf("progress %+v", p)
	}
}

func TestEndOfInput(t *testing.T) {
	// A step has the committed offset and the end of the input, the same of the repartition topic, and the time of a call.
	// The last number is 1 if a task is not at rest.
	type step [6]int64
	flooded := []step{{0, 1}}
	for n := range int64(6) {
		flooded = append(flooded, step{n + 1, n + 2})
	}
	for name, steps := range map[string][]step{ // the wait is over at the last step
		"an idle app":          {{5, 5, 3, 3}, {5, 5, 3, 3}},
		"results follow":       {{0, 5, 0, 0}, {5, 5, 0, 3}, {5, 5, 2, 3}, {5, 5, 3, 3}, {5, 5, 3, 3}},
		"a call is unfinished": {{5, 5, 0, 0, 1}, {5, 5, 0, 0, 1}, {5, 5, 0, 1}, {5, 5, 1, 1}, {5, 5, 1, 1}},
		"a watermark moves":    {{5, 5, 3, 3}, {5, 5, 3, 3, 0, 1}, {5, 5, 4, 4}, {5, 5, 4, 4, 0, 1}, {5, 5, 4, 4}},
		"input never stops":    flooded,
	} {
		e := NewEndOfInput(chain().plan, "app")
		for i, n := range steps {
			s := snapshotOf(int64(1000+i), offsets{topic: "in", committed: n[0], end: n[1], metadata: checkpoint.Checkpoint{Work: checkpoint.Work{CallingSince: n[4]}}},
				offsets{topic: between, committed: n[2], end: n[3]})
			if done, err := e.Observe(s, n[5] == 0, asItIs); err != nil || done != (i == len(steps)-1) {
				t.Errorf("%s: step %d: done: %t, %v", name, i, done, err)
			}
		}
	}
	e := NewEndOfInput(chain().plan, "app")
	damage := errors.New("damaged")
	if done, _ := e.Observe(snapshotOf(0, offsets{topic: "in"}), true, asItIs); done {
		t.Error("done although a topic is not known yet")
	}
	fail := func(s *Snapshot) (*Snapshot, error) { return s, damage }
	if done, err := e.Observe(snapshotOf(0, offsets{topic: "in"}, offsets{topic: between}), true, fail); done || !errors.Is(err, damage) {
		t.Errorf("after a failed inspection: %t, %v", done, err)
	}
}

func TestWait(t *testing.T) {
	flow := manifest.Flow{"in": {between}, between: {"sink"}, "sink": nil}
	// A step has the committed offset and the end of each of the three topics, and the position that the wait lacks then.
	type step struct {
		n       [6]int64
		lacking string
	}
	for name, c := range map[string]struct {
		to    []string
		steps []step
		first int64
		ends  string
	}{
		"an idle app": {nil, []step{{[6]int64{42, 42, 90, 90, 30, 30}, ""}}, 0, "[{app-r-repartition 0 90} {sink 0 30}]"},
		"a busy app": {nil, []step{
			{[6]int64{41, 50, 0, 80, 0, 0}, "{in 0 42}"},
			{[6]int64{42, 60, 0, 90, 0, 0}, "{app-r-repartition 0 90}"},
			{[6]int64{55, 70, 95, 99, 0, 30}, "{sink 0 30}"},
			{[6]int64{55, 80, 95, 120, 31, 40}, ""},
		}, 1, "[{app-r-repartition 0 90} {sink 0 30}]"},
		"a query behind the repartition": {[]string{between}, []step{
			{[6]int64{41, 50, 0, 80, 0, 0}, "{in 0 42}"},
			{[6]int64{42, 60, 0, 90, 0, 0}, ""},
		}, 1, "[{app-r-repartition 0 90}]"},
		"a query of the input": {[]string{"in"}, []step{{[6]int64{0, 50}, ""}}, 0, "[]"},
	} {
		w := NewWait(flow, Position{Topic: "in", Offset: 42}, c.to)
		for i, step := range c.steps {
			n := step.n
			got := ""
			if lacking, done := w.Observe(snapshotOf(int64(i), offsets{topic: "in", committed: n[0], end: n[1]},
				offsets{topic: between, committed: n[2], end: n[3]}, offsets{topic: "sink", committed: n[4], end: n[5]})); !done {
				got = fmt.Sprint(lacking)
			}
			if got != step.lacking {
				t.Errorf("%s: step %d lacks %q, want %q", name, i, got, step.lacking)
			}
		}
		if w.First.Began != c.first || fmt.Sprint(w.Ends) != c.ends {
			t.Errorf("%s: first snapshot %d and ends %v, want %d and %s", name, w.First.Began, w.Ends, c.first, c.ends)
		}
	}
}

func TestLag(t *testing.T) {
	for name, c := range map[string]struct {
		p    Partition
		want int64
	}{
		"committed":                {Partition{Committed: 3, Stable: 10, End: 10}, 7},
		"without a commit":         {Partition{Start: 8, Stable: 10, End: 10}, 2},
		"an open transaction":      {Partition{Committed: 3, Stable: 3, End: 10}, 7},
		"the log has lost offsets": {Partition{Committed: 12, Stable: 10, End: 10}, 0},
	} {
		if got := c.p.Lag(); got != c.want {
			t.Errorf("%s: lag %d, want %d", name, got, c.want)
		}
	}
}

func TestFreshness(t *testing.T) {
	at := func(second int64) (t time.Time) {
		if second > 0 {
			t = time.Unix(second, 0)
		}
		return t
	}
	var f Freshness
	for _, step := range []struct{ committed, end, seen, want int64 }{
		{5, 5, 0, 0}, // nothing was fetched yet
		{5, 5, 1, 1},
		{5, 8, 2, 1},
		{7, 20, 3, 1}, // the goal stays 8
		{9, 20, 3, 2},
		{25, 30, 4, 3},
		{30, 30, 4, 4},
	} {
		if got := f.Observe(Partition{Committed: step.committed, End: step.end}, at(step.seen)); !got.Equal(at(step.want)) {
			t.Errorf("%+v: as of %v", step, got)
		}
	}
}

// The record has advanced the watermark to 70. Downstream of the repartition, this closes a window only in the second
// task.
func TestWaitIncludesTheWindowsThatARecordCloses(t *testing.T) {
	w := NewWait(manifest.Flow{"in": {between}, between: nil}, Position{Topic: "in", Offset: 1}, nil)
	at := func(applied, due int64) offsets {
		return offsets{topic: between, metadata: checkpoint.Checkpoint{
			Input: checkpoint.Input{Writers: &checkpoint.Writers{Applied: plan.Watermark{Time: applied}, Due: due}},
		}}
	}
	writer := offsets{topic: "in", committed: 1, end: 1, metadata: checkpoint.Checkpoint{
		Task: checkpoint.Task{Commits: 1, Promises: checkpoint.Promises{}.With(between, plan.Watermark{Time: 70})},
	}}
	if lacking, done := w.Observe(snapshotOf(1, writer, at(10, 120), at(10, 60), at(10, 0))); done || lacking.Partition != 1 {
		t.Errorf("done: %t, lacking: %v", done, lacking)
	}
	if lacking, done := w.Observe(snapshotOf(2, writer, at(10, 120), at(70, 0), at(10, 0))); !done {
		t.Errorf("lacking: %v", lacking)
	}
}

func TestEndOfInputDoesNotFetchTheBacklog(t *testing.T) {
	e := NewEndOfInput(chain().plan, "app")
	inspections := 0
	count := func(s *Snapshot) (*Snapshot, error) { inspections++; return s, nil }
	for now := int64(0); now < 10_000; now += 25 { // the app commits twice a second, and is stuck after seven seconds
		s := snapshotOf(now, offsets{topic: "in", committed: min(now/500, 14), end: 100}, offsets{topic: between})
		done, err := e.Observe(s, true, count)
		inspectedEarly := now < 8000 && inspections > 0
		if done || err != nil || inspectedEarly {
			t.Fatalf("at %d: done: %t, %v, %d inspections", now, done, err, inspections)
		}
	}
	if inspections != 2 {
		t.Errorf("%d inspections, want 2", inspections)
	}
}

func TestDrainDoesNotWaitForAnUnreadableInheritedRecord(t *testing.T) {
	p := &plan.Physical{SubTopologies: []plan.SubTopology{{Sources: []plan.Source{{Topic: plan.Topic{Name: "events"}, Timed: true}}}}}
	heir := checkpoint.Initial()
	heir.Work.WantedHorizon = 100
	heir.Input.Split = checkpoint.Split{From: 1, To: 2, Next: 3, End: 8}
	for postponed, wantsWait := range map[int64]bool{0: true, checkpoint.UntilNextProgram: false} {
		heir.Input.Postponed = postponed
		s := NewSnapshot(0)
		s.Add("events", 8, checkpoint.Initial(), 8)
		s.Add("events", 0, heir, 0)
		draining, _ := s.Draining(p, "app")
		if waits := draining.Topics["events"][1].Calling != 0; waits != wantsWait {
			t.Errorf("with Postponed at %d, the drain waits for the heir: %t", postponed, waits)
		}
	}
}
