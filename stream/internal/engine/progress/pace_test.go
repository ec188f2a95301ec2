package progress

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

func TestPauseFollowsWhatHappens(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		// Each topic has partitions partitions, of which changed have a new record after elapsed. unread names a topic with
		// an unprocessed record.
		partitions, changed int
		elapsed             int64
		unread              string
		signs               Signs
		want                Step
	}{
		"few partitions, all busy":  {4, 4, 50, "", Signs{}, Step{50 * ms, false, Signs{Hurried: true}}},
		"many partitions, all busy": {250, 250, 50, "", Signs{}, Step{50 * ms, false, Signs{Hurried: true}}},
		"many partitions, few busy": {250, 8, 640, "", Signs{}, Step{1000 * ms, false, Signs{Hurried: true}}},
		"a record waits":            {250, 1, 1000, between, Signs{}, Step{Pause: 50 * ms}},
		"and a task has committed":  {4, 1, 50, between, Signs{Committed: true}, Step{Pause: 10 * ms}},
		"in a huge app":             {4000, 1, 50, between, Signs{Committed: true}, Step{Pause: 800 * ms}},
		"it has waited for long":    {4, 0, 2000, between, Signs{Hurried: true}, Step{500 * ms, false, Signs{Committed: true}}},
		"a task is stuck":           {250, 0, 2000, "in", Signs{}, Step{2000 * ms, false, Signs{true, true}}},
		"a small app rests":         {4, 0, 50, "", Signs{}, Step{2000 * ms, true, Signs{true, true}}},
		"a large app rests":         {4000, 0, 50, "", Signs{}, Step{5000 * ms, true, Signs{true, true}}},
		"a commit ends the rest":    {250, 0, 50, "", Signs{Committed: true}, Step{Pause: 50 * ms}},
		"so does a waiting task":    {250, 0, 50, "", Signs{Hurried: true}, Step{Pause: 50 * ms}},
	} {
		pace := NewPace(chain().plan, "app", DefaultLimits)
		for _, now := range []int64{0, c.elapsed} {
			var all []offsets
			for _, topic := range []string{"in", between} {
				for i := range c.partitions {
					p := offsets{topic: topic}
					if now > 0 && i < c.changed {
						p.committed = 1
						p.end = 1
					}
					if topic == c.unread && i == 0 {
						p.end++
					}
					all = append(all, p)
				}
			}
			pace.Observe(snapshotOf(now, all...))
		}
		got := pace.Next(c.signs)
		got.Pause = got.Pause.Round(ms)
		if got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func FuzzReport(f *testing.F) {
	tracker := chain()
	s := snapshotOf(1000, offsets{topic: "in", end: 5}, offsets{topic: between, end: 1})
	r := &Report{Program: 7, From: 1 << 63, Progress: map[int]plan.Progress{1: tracker.Observe(s)}, Next: Step{Pause: time.Second}}
	r.SetLag(s)
	if got, err := DecodeReport(r.Encode(), tracker.plan, 7); !reflect.DeepEqual(got, r) {
		f.Fatalf("got %+v, want %+v: %v", got, r, err)
	}
	if _, err := DecodeReport(r.Encode(), tracker.plan, 8); !errors.Is(err, ErrOtherProgram) {
		f.Fatalf("another program's report gives the error %v", err)
	}
	f.Add(r.Encode())
	f.Add([]byte(`{"Program":7,"Progress":{"1":{}}}`))
	f.Add([]byte(`{"Program":7,"Progress":{"2":{}}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if r, err := DecodeReport(text, tracker.plan, 7); err == nil {
			new(Receiver).Take(r, func(sub int, p plan.Progress) {
				if len(p.Inputs) != len(tracker.plan.SubTopologies[sub].Sources) {
					t.Errorf("sub-topology %d has the progress %+v", sub, p)
				}
			})
		}
	})
}
