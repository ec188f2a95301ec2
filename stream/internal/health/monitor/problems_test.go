package monitor

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/health/appstate"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/health/symptom"
	"github.com/leatlog/leat/stream/report"
)

// newMonitor returns a monitor and its log. The topology reads the late records of the operator "handled".
func newMonitor(t *testing.T, add func(*report.Health)) (*Monitor, *strings.Builder) {
	log := &strings.Builder{}
	p := &plan.Physical{SubTopologies: []plan.SubTopology{{Operators: []plan.Operator{
		{Name: "handled", Traits: plan.Traits{AllowsLate: true}},
		{Properties: prop.Properties{Role: prop.LateOutput}, Inputs: []string{"handled"}},
	}}}}
	m, err := New(Config{App: "app", Log: zerolog.New(log), Plan: p, AddHealth: add})
	if err != nil {
		t.Fatal(err)
	}
	return m, log
}

func late(partition int32, missing time.Duration) error {
	return &plan.LateError{Stamp: plan.Stamp{Turn: plan.Turn{Partition: partition}}, Missing: missing}
}

func TestLateRecordsAreSummedUp(t *testing.T) {
	m, log := newMonitor(t, nil)
	expect := func(second int64, want ...string) {
		t.Helper()
		m.logSummaries(time.Unix(second, 0), false)
		for _, text := range want {
			if !strings.Contains(log.String(), text) {
				t.Errorf("the log lacks %q: %s", text, log)
			}
		}
		if lines := strings.Count(log.String(), "\n"); lines != min(1, len(want)) {
			t.Errorf("%d lines at second %d: %s", lines, second, log)
		}
		log.Reset()
	}
	m.Dropped("minutes", plan.DropLate, late(0, time.Hour))
	expect(0, `"level":"warn"`, `"operator":"minutes"`, `"records":1`)
	m.Dropped("minutes", plan.DropLate, late(3, 5*time.Second))
	m.Dropped("minutes", plan.DropLate, late(2, 2*time.Second))
	expect(59)
	expect(60, `"level":"warn"`, `"records":2`, `"partitions":[2,3]`, `"missing_grace":"5s"`, "source partition 3")
	expect(200)
	m.OutOfOrder("prices")
	expect(201, `"topic":"prices"`, `"records":1`)
	m.OutOfOrder("prices")
	expect(260)
	expect(261, `"records":1`)
	m.Dropped("minutes", plan.DropLate, late(0, 50*longestGrace))
	expect(262, `"partitions":[0],"example"`, "Z: these times are more than a year apart")
}

func TestHealthAndMetricsHaveTheSameProblems(t *testing.T) {
	m, _ := newMonitor(t, func(h *report.Health) {
		paused := &report.FailureHealth{Error: "down", PausedBy: "db"}
		h.Paused = true
		h.MissingTopics = []string{"gone"}
		h.State = appstate.OutOfSpace
		h.Tasks = []report.TaskHealth{{}, {}, {}}
		h.Sinks = []report.SinkHealth{{Sink: "db", Failure: paused}, {Sink: "db", Failure: paused}, {Sink: "files"}}
	})
	for _, reason := range []plan.DropReason{plan.DropError, plan.DropDeadLetter, plan.DropDuplicate, plan.DropNullValue, plan.DropNullKey} {
		m.Dropped("parse", reason, errors.New("bad"))
	}
	m.Dropped("handled", plan.DropLate, late(0, time.Second))
	m.Dropped("minutes", plan.DropLate, late(0, time.Second))
	m.Dropped("minutes", plan.DropLate, late(0, time.Second))
	m.Unreadable("in", 10, 12, errors.New("damaged"))
	m.OutOfOrder("prices")
	m.SetProblems("dead letters in failed", status.Problem{Kind: status.DeadLetters, Subject: "failed", Count: 20_000})
	var titles, listed, exported []string
	for _, p := range m.Health().Problems {
		titles, listed = append(titles, p.Title), append(listed, fmt.Sprint("app", p.Kind, p.Severity, p.Subject))
	}
	want := []string{
		"Topic gone was deleted", "Operator db has paused 2 partitions after too many failures in a row",
		"The app is running out of disk space", "The app could not read 3 offsets of topic in",
		"Topic failed has 20,000 waiting dead letters", "Operator parse has skipped 1 record after errors",
		"Operator parse has dropped 1 record without a key", "Operator minutes has dropped 2 late records",
		"Topic prices has delivered 1 record out of order", "The program has paused 3 tasks",
	}
	if !slices.Equal(titles, want) {
		t.Errorf("got\n%s", strings.Join(titles, "\n"))
	}
	families, err := m.Metrics.Registry.Gather()
	for _, family := range families {
		for _, metric := range family.GetMetric() {
			l := metric.GetLabel()
			if family.GetName() == "leat_stream_problem" {
				exported = append(exported, fmt.Sprint(l[0].GetValue(), l[1].GetValue(), l[2].GetValue(), l[3].GetValue()))
			}
		}
	}
	slices.Sort(listed)
	if err != nil || !slices.Equal(exported, listed) {
		t.Errorf("the metrics have %q, and the health has %q: %v", exported, listed, err)
	}
}

func TestDroppedRecordsAreAProblemForAnHour(t *testing.T) {
	in := incidents{of: map[incidentKey]*incident{}}
	minute := func(n int64) time.Time { return time.Unix(60*n, 0) }
	in.note(minute(0), status.LateRecords, "n", 1, late(0, time.Hour))
	in.note(minute(59), status.LateRecords, "n", 1, late(0, time.Second))
	if got := in.problems(minute(118)); len(got) != 1 || got[0].Count != 2 || !strings.Contains(got[0].Detail, "1h0m0s more grace") {
		t.Errorf("within the hour: %+v", got)
	}
	if got := in.problems(minute(119)); len(got) != 0 {
		t.Errorf("after the hour: %+v", got)
	}
	in.note(minute(120), status.LateRecords, "n", 1, late(0, time.Second))
	if got := in.problems(minute(120)); len(got) != 1 || got[0].Count != 1 || got[0].MissingGraceMS != 1000 {
		t.Errorf("when it begins again: %+v", got)
	}
}

// A result that has missed a record can't be taken back, so one such record must alert.
func TestTheFirstRecordThatIsTooLateIsAWarning(t *testing.T) {
	for name, c := range map[string]struct {
		kind   string
		happen func(*Monitor)
	}{
		"after the grace":         {status.LateRecords, func(m *Monitor) { m.Dropped("minutes", plan.DropLate, late(0, time.Second)) }},
		"after a final result":    {status.LateRecords, func(m *Monitor) { m.Dropped("minutes", plan.DropClosed, plan.MissedError{}) }},
		"after a timer or lookup": {status.OutOfOrder, func(m *Monitor) { m.OutOfOrder("prices") }},
		"after an old record":     {status.MissedRows, func(m *Monitor) { m.Warn("prices", plan.ErrMissedRow) }},
		"after a version's turn":  {status.Disorder, func(m *Monitor) { m.Warn("prices", &plan.DisorderError{Kind: plan.AfterLookup}) }},
	} {
		m, _ := newMonitor(t, nil)
		c.happen(m)
		if got := m.Health().Problems; len(got) != 1 || got[0].Kind != c.kind || got[0].Severity != status.Warning || got[0].Count != 1 {
			t.Errorf("%s: the problems are %+v", name, got)
		}
	}
}

func TestProblemsDoNotFlap(t *testing.T) {
	s := steady{lasts: 45 * time.Second, last: map[incidentKey]lastSeen{}}
	stuck := status.Problem{Kind: status.StuckSink, Subject: "db"}
	paused := status.Problem{Kind: status.PausedTasks}
	ending := stuck
	ending.Ending = true
	for _, step := range []struct {
		second        int64
		present, want []status.Problem
	}{
		{0, []status.Problem{stuck, paused}, []status.Problem{stuck, paused}},
		{1, nil, []status.Problem{ending}},
		{44, []status.Problem{stuck}, []status.Problem{stuck}},
		{88, nil, []status.Problem{ending}},
		{89, nil, nil},
	} {
		if got := s.hold(time.Unix(step.second, 0), step.present); !slices.Equal(got, step.want) {
			t.Errorf("at second %d: %+v", step.second, got)
		}
	}
}

func TestWhichKeysAreHot(t *testing.T) {
	for _, c := range []struct {
		name, keys string // one letter for each examined record of a second
		rate       uint64
		here       float64
		hot        bool
	}{
		{"skew", strings.Repeat("aaaaaaaabc", 4), 200, 1, true},
		{"skew in a process with little input", strings.Repeat("aaaaaaaabc", 4), 200, 0.4, false},
		{"slow input", strings.Repeat("aaaaaaaabc", 4), 110, 1, false},
		{"few samples", "aaaaaaaabc", 10_000, 1, false},
		{"two equal keys", strings.Repeat("aaabb", 8), 10_000, 1, false},
		{"a long tail", strings.Repeat("aaaabcdefg", 4), 10_000, 1, false},
		{"one total", strings.Repeat("a", 40), 10_000, 1, false},
	} {
		o := &operatorFlow{keys: map[string]float64{}}
		for second := range int64(5) {
			o.add(time.Unix(second, 0), plan.OperatorFigures{In: c.rate, Keys: strings.Split(c.keys, "")})
		}
		if got := o.findHotKey(time.Unix(5, 0), c.here); strings.HasPrefix(got, `key "a" has`) != c.hot {
			t.Errorf("%s: got %q", c.name, got)
		}
	}
}

func TestCatchUpLogsItsProgress(t *testing.T) {
	m, log := newMonitor(t, nil)
	m.SetOwned([]plan.TaskID{{}})
	for second := int64(0); second <= 600; second += 2 {
		lag := 1_000_000 - 1000*min(second, 400) // it stands still at the end
		m.ObserveLag(time.Unix(second, 0), lag)
		got := m.Health().CatchUp
		tooEarly := second == 2 && got != nil
		wrongEstimate := second == 300 && *got != (report.CatchUp{Total: 1_000_000, Left: lag, SecondsLeft: 701})
		if tooEarly || wrongEstimate {
			t.Errorf("at second %d: %v", second, got)
		}
	}
	lines := strings.Split(strings.TrimSpace(log.String()), "\n")
	if len(lines) > 20 || !strings.Contains(lines[0], "0% of 1000000 waiting records processed, about 16m35s left") ||
		!strings.Contains(lines[len(lines)-1], "40% of 1000000 waiting records processed, and the lag is not shrinking") {
		t.Errorf("the log has\n%s", log)
	}
	m.ObserveLag(time.Unix(602, 0), 10)
	if m.Health().CatchUp != nil {
		t.Error("the backlog does not end")
	}
	var fast catchUp
	for second := range int64(60) {
		if fast.observe(time.Unix(second, 0), 50_000, false) || fast.current() != nil {
			t.Fatal("an app that keeps up has a backlog")
		}
	}
}

func TestRuleIsStuckOnlyIfItClosesNoWindows(t *testing.T) {
	figures := &rollupinfo.Figures{Rules: []rollupinfo.RuleFigures{{Name: "all", Every: 60_000}}}
	f := &flow{rollups: map[rollupID]*rollupinfo.Figures{{}: figures}}
	var progress ruleProgress
	for minute := range int64(30) {
		figures.Rules[0].Closed = 60_000 * min(minute, 20) // years behind the clock
		got := progress.stuckRules(time.Unix(1e9+60*minute, 0), f)
		if (len(got) == 1) != (minute > 26) {
			t.Errorf("at minute %d: %+v", minute, got)
		}
	}
}

func TestHangHidesOnlyTheTasksOfItsWorker(t *testing.T) {
	m := &Monitor{workerOf: map[plan.TaskID]int{}}
	m.SetWorker(0, []plan.TaskID{{Partition: 0}, {Partition: 1}})
	m.SetWorker(1, []plan.TaskID{{Partition: 2}})
	hang := []symptom.Stall{{Task: plan.TaskID{Partition: 0}, Stack: "stack"}}
	if !m.sharesWorkerWithHang(plan.TaskID{Partition: 1}, hang) || m.sharesWorkerWithHang(plan.TaskID{Partition: 2}, hang) {
		t.Error("the hang should explain the stall in partition 1, but not the one in partition 2")
	}
}

func TestEveryAlertingProblemIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	w := &watch{Monitor: &Monitor{Log: zerolog.New(&log)}, logged: map[incidentKey]string{}}
	for range 2 {
		w.logChanges(nil, status.Explain([]status.Problem{{Kind: status.AppRestarts}, {Kind: status.HotKeyProblem}}))
	}
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, status.AppRestarts) {
		t.Errorf("the log is %s", got)
	}
}
