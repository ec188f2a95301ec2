package symptom

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// Package monitor tests whole apps that are broken or unusual. These tests cover the cases that are hard to reproduce
// there.

// firstStall returns the second at which a task with ten waiting records in each of two topics has a stall, or 0 if it has none within five minutes.
func firstStall(seconds func(step int) int64, standing func(step int) *Standing) int {
	s := NewStalls(&plan.Physical{}, Limits{Patience: DefaultPatience})
	waiting := []Partition{{End: 15, Stable: 15, Lag: 10}}
	for step := 1; step <= 300; step++ {
		now := time.Unix(seconds(step), 0)
		p := &Process{
			Tasks:   []Task{{Topics: []string{"a", "b"}, Standing: standing(step), Standings: int64(step)}},
			Offsets: Offsets{At: now, Topics: map[string][]Partition{"a": waiting, "b": waiting}},
		}
		if len(s.Observe(now, p)) > 0 {
			return step
		}
	}
	return 0
}

func TestTaskThatIsOpenedAgainAndAgain(t *testing.T) {
	got := firstStall(func(step int) int64 { return int64(step) }, func(step int) *Standing {
		if step%5 == 0 {
			return nil
		}
		return &Standing{Inputs: []Input{{Topic: "a", Read: 5 + int64(step%5), Holds: step%5 > 1}}}
	})
	if got < 30 || got > 45 {
		t.Errorf("the stall is found at second %d", got)
	}
}

func TestTimeInWhichTheProcessIsSuspendedDoesNotCount(t *testing.T) {
	got := firstStall(func(step int) int64 { return int64(step + 3600*min(1, step/3)) }, func(int) *Standing {
		return &Standing{Inputs: []Input{{Topic: "a", Read: 5}}}
	})
	if got < 25 || got > 35 {
		t.Errorf("the stall is found at step %d", got)
	}
}

func TestPatienceGrowsWithTheTransactionsOfAProducer(t *testing.T) {
	s := NewStalls(&plan.Physical{SubTopologies: []plan.SubTopology{{Sources: []plan.Source{{Name: "a"}}}}}, Limits{Patience: DefaultPatience})
	var now, committed int64
	// wait keeps a transaction open, and returns the second at which that is a stall, or 0.
	wait := func(seconds int) (first int) {
		for step := 1; step <= seconds; step++ {
			now++
			standing := &Standing{Inputs: []Input{{Topic: "a", Read: committed}}}
			p := &Process{
				Tasks:   []Task{{Topics: []string{"a"}, Standing: standing, Standings: now}},
				Offsets: Offsets{At: time.Unix(now, 0), Topics: map[string][]Partition{"a": {{End: committed + 10, Stable: committed, Lag: 10}}}},
			}
			if len(s.Observe(p.Offsets.At, p)) > 0 && first == 0 {
				first = step
			}
		}
		committed += 10
		return first
	}
	for i, c := range []struct{ open, stall int }{{240, 151}, {240, 0}, {3600, 509}, {3600, 631}} {
		if got := wait(c.open); got != c.stall {
			t.Errorf("transaction %d is a stall after %d seconds", i, got)
		}
	}
}

// observer returns a function that watches a process for some more time, and returns its last stalls.
func observer(p *Process) func(time.Duration) []Stall {
	s := NewStalls(&plan.Physical{}, Limits{Patience: DefaultPatience})
	return func(d time.Duration) (stalls []Stall) {
		for range d / time.Second {
			p.Offsets.At = p.Offsets.At.Add(time.Second)
			stalls = s.Observe(p.Offsets.At, p)
		}
		return stalls
	}
}

func TestForgottenPauseOrDeployIsAStall(t *testing.T) {
	offsets := Offsets{Topics: map[string][]Partition{"busy": {{End: 5, Lag: 5}}, "idle": {{End: 5}}}}
	for place, p := range map[Place]*Process{
		InPause:  {Paused: true, Resting: true, Tasks: []Task{{Topics: []string{"busy", "idle"}}}, Offsets: offsets},
		InDeploy: {DeployWait: "superseded"},
	} {
		after := observer(p)
		if got := after(29 * time.Minute); len(got) != 0 {
			t.Errorf("after 29 minutes: %+v", got)
		}
		if got := after(2 * time.Minute); len(got) != 1 || got[0].Place != place {
			t.Errorf("after 31 minutes: %+v", got)
		}
	}
}

func TestHangIsTracedAgain(t *testing.T) {
	var trace Trace
	inheriting := &Standing{Inputs: []Input{{Topic: "a", Partition: 1}}}
	after := observer(&Process{Tasks: []Task{{ID: plan.TaskID{Partition: 3}, Standing: inheriting, Trace: func() Trace { return trace }}}})
	after(DefaultPatience + time.Second) // the first trace is empty
	for _, step := range []struct {
		offset int64
		want   string
	}{{7, "stuck on topic a, partition 1, offset 7"}, {8, "is advancing"}, {8, "stuck on topic a, partition 1, offset 8"}} {
		trace = Trace{plan.Location{Operator: "enrich", Topic: "a", Offset: step.offset}, "stack"}
		if got := after(DefaultPatience); len(got) != 1 || !strings.Contains(got[0].Why, step.want) {
			t.Errorf("got %+v, want %q", got, step.want)
		}
	}
}

func TestCommitAfterAHangIsNoNewStall(t *testing.T) {
	hung := func() Trace { return Trace{plan.Location{Operator: "enrich"}, "stack"} }
	neighbor := Task{ID: plan.TaskID{Partition: 1}, Standing: &Standing{}}
	p := &Process{Tasks: []Task{{Standing: &Standing{}, Trace: hung}, neighbor}}
	after := observer(p)
	if got := after(DefaultPatience + time.Second); len(got) != 2 || got[0].Subject != "enrich" {
		t.Fatalf("got %+v, want the hung operator and the task that shares its worker", got)
	}
	p.Tasks[0].Trace = nil
	if got := after(time.Second); len(got) != 0 {
		t.Errorf("got %+v right after the call returned, want no stall", got)
	}
	if got := after(DefaultPatience); len(got) != 2 {
		t.Errorf("got %+v, want both tasks to stall on a commit that never ends", got)
	}
}

func TestReadingAHistoryIsProgress(t *testing.T) {
	const stuckAt = 200
	got := firstStall(func(step int) int64 { return int64(step) }, func(step int) *Standing {
		return &Standing{
			Inputs:  []Input{{Topic: "a", Read: 5, Holds: true}, {Topic: "b", Read: 5}},
			History: History{Topic: "b", Chunks: int64(min(step, stuckAt))},
		}
	})
	if got < stuckAt+25 || got > stuckAt+35 {
		t.Errorf("the stall is found at second %d", got)
	}
}
