package stream_test

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/process/runner"
	"github.com/leatlog/leat/stream/report"
)

func TestFailingStreamDoesNotEndEntities(t *testing.T) {
	entity := plan.SubTopology{ID: 1, Stores: []state.Spec{{Kind: state.Events}}}
	alone := &plan.Physical{SubTopologies: []plan.SubTopology{{}}}
	both := &plan.Physical{SubTopologies: []plan.SubTopology{{}, entity}}
	restarts := func(p *plan.Physical, sub int, after time.Duration) bool {
		return runner.DefaultRestart(p)(report.TaskFailure{Task: plan.TaskID{SubTopology: sub}, For: after})
	}
	if !restarts(both, 0, time.Hour) {
		t.Error("a stream ends the app of an entity")
	}
	if !restarts(alone, 0, time.Second) || restarts(alone, 0, time.Minute) || restarts(both, 1, time.Minute) {
		t.Error("other tasks do not get one minute")
	}
}
