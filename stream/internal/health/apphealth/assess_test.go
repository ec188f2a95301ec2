package apphealth

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

func TestAssess(t *testing.T) {
	now := time.Unix(1e9, 0)
	denied := errors.New("denied")
	silent := Process{Err: denied}
	fine := Process{Status: &status.Status{State: "running"}}
	with := func(kind string) Process {
		return Process{Status: &status.Status{State: "running", Problems: []status.Problem{{Kind: kind}}}}
	}
	host := with(status.FailingTasks)
	host.Status.Problems[0].Rebuild = "r"
	app := func(processes ...Process) *Facts { return &Facts{Processes: processes} }
	rebuilding := func(f, rebuild *Facts) *Facts {
		rebuild.App = "r"
		f.Rebuilds = []*Facts{rebuild}
		return f
	}
	for name, c := range map[string]struct {
		facts *Facts
		want  string // state, verdict, problems and gaps
	}{
		"no problem":                   {app(fine), "running healthy 0 0"},
		"a hint":                       {app(with(status.HotKeyProblem)), "running healthy 0 0"},
		"one warning in two processes": {app(with(status.DeadLetters), with(status.DeadLetters)), "running warning 1 0"},
		"no answer":                    {app(silent), "unknown unknown 0 1"},
		"one answer is missing":        {app(fine, silent), "running unknown 0 1"},
		"a known problem and a gap":    {app(with(status.StuckSink), silent), "failing failing 1 1"},
		"no access to the group":       {&Facts{GroupErr: denied, Intent: plantopic.Running}, "unknown unknown 0 1"},
		"no access to the plan":        {&Facts{PlanErr: denied}, "stopped unknown 0 1"},
		"never started":                {&Facts{Manifest: &manifest.Manifest{}}, "stopped unknown 0 1"},
		"crashed":                      {&Facts{Intent: plantopic.Running}, "down failing 1 0"},
		"stopped for a deploy":         {&Facts{Intent: plantopic.Stopped, IntentTime: now, Backlog: 5}, "stopped stopped 0 0"},
		"stopped for longer":           {&Facts{Intent: plantopic.Stopped, IntentTime: now.Add(-DeployTime), Backlog: 5}, "stopped stopped 1 0"},
		"retired after a crash":        {&Facts{Intent: plantopic.Running, Unfinished: plantopic.Unfinished{Kind: transition.Move}, Backlog: 5}, "retired stopped 0 0"},
		"stalled before joining":       {&Facts{Intent: plantopic.Running, Stalls: []plantopic.Stall{{}}}, "failing failing 1 0"},
		"only a rebuild runs":          {rebuilding(&Facts{Backlog: 5}, app(fine)), "rebuilding healthy 0 0"},
		"a failing rebuild":            {rebuilding(app(fine), app(with(status.FailingTasks))), "rebuilding failing 1 0"},
		"a silent rebuild":             {rebuilding(app(fine), app(silent)), "rebuilding unknown 0 1"},
		"a stopped rebuild":            {rebuilding(app(fine), &Facts{Intent: plantopic.Stopped}), "running healthy 0 0"},
		"a crashed rebuild":            {rebuilding(app(fine), &Facts{Intent: plantopic.Running}), "running warning 1 0"},
		"a failing rebuild's host":     {rebuilding(app(host), app(with(status.FailingTasks))), "rebuilding failing 1 0"},
		"a reset in progress":          {&Facts{Unfinished: plantopic.Unfinished{Kind: transition.Reset}, IntentTime: now}, "resetting stopped 0 0"},
		"an abandoned reset":           {&Facts{Unfinished: plantopic.Unfinished{Kind: transition.Reset}}, "resetting stopped 1 0"},
	} {
		a := Assess(c.facts, now)
		if got := fmt.Sprintf("%s %s %d %d", a.State, a.Verdict, a.ProblemCount(), len(a.Unchecked)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
