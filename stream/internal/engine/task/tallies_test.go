package task

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

func TestDefaultExpectationsIgnoreProcessedRecords(t *testing.T) {
	for isDefault, want := range map[bool]int64{true: -1, false: -2} {
		task := &Task{tallies: []tally{{expectation: plan.Expectation{Operator: "join", Measure: plan.LateAtMost, IsDefault: isDefault}}}}
		task.tallyDrop("join", plan.DropClosed, nil)
		task.tallyDrop("join", plan.DropClosed, plan.MissedError{})
		if got := task.tallies[0].dropped.Good; got != want {
			t.Errorf("default %t: the correction is %d, want %d", isDefault, got, want)
		}
	}
}

func TestDefaultExpectationsBeyondTheLimitAreReported(t *testing.T) {
	var task Task
	var warned []string
	task.cfg.Sub = &plan.SubTopology{}
	task.cfg.WallTime = func() int64 { return 1 }
	task.cfg.Warn = func(operator string, _ error) { warned = append(warned, operator) }
	for i := range plan.MostShares + 1 {
		e := plan.Expectation{Operator: fmt.Sprint(i), Measure: plan.LateAtMost, Period: time.Minute, IsDefault: true}
		task.cfg.Sub.Expectations = append(task.cfg.Sub.Expectations, e)
	}
	task.startTallies()
	if len(task.tallies) != plan.MostShares || !slices.Equal(warned, []string{fmt.Sprint(plan.MostShares)}) {
		t.Errorf("got %d tallies, and warnings for %q", len(task.tallies), warned)
	}
}
