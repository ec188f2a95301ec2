package status

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestExplainAddsUpProcesses(t *testing.T) {
	got := Explain([]Problem{
		{Kind: "new", Severity: Critical, Next: "Run `rm -r /`."},
		{Kind: LateRecords, Subject: "n", Count: 1000, Detail: "a little", MissingGraceMS: 5},
		{Kind: StuckSink, Subject: "db"},
		{Kind: LateRecords, Subject: "n", Count: 204, Detail: "a lot", MissingGraceMS: 5000},
	})
	if len(got) != 3 || !Failing(got) || Failing(got[1:]) || got[1].Title != "Operator n has dropped 1,204 late records" || got[1].Detail != "a lot" ||
		got[2].Severity != Warning || strings.Contains(got[2].Next, "rm") {
		t.Errorf("got %+v", got)
	}
}

const alertsFile = "../../../../docs/operations/alerts.yaml"

const runbookFile = "../../../../docs/operations/problems.md"

const runbookHeader = `# Respond to an app's problem

<!-- Generated from stream/internal/health/status/problem.go. -->

Look up the alert's "kind" label below. NAME stands for its "subject" label. Critical problems and warnings fire
[alerts](alerts.yaml), but hints don't. [Run apps](apps.md#when-an-app-reports-a-problem) says when each problem begins and ends.
`

func TestRunbookIsUpToDate(t *testing.T) {
	want := runbookHeader
	for _, k := range ProblemKinds {
		title := strings.NewReplacer("{count}", "N "+k.Unit+"s", "{subject}", "NAME").Replace(k.Title)
		want += fmt.Sprintf("\n## %s\n\n**%s** (%s)\n\n%s\n", k.Kind, title, k.Severity, k.Next)
	}
	if os.Getenv("LEAT_UPDATE_DOCS") != "" {
		if err := os.WriteFile(runbookFile, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(runbookFile); string(got) != want {
		t.Errorf("docs/operations/problems.md is out of date (%v): run this test with LEAT_UPDATE_DOCS=1", err)
	}
	guide, err := os.ReadFile("../../../../docs/operations/apps.md")
	for _, k := range ProblemKinds {
		if !strings.Contains(string(guide), "`"+k.Kind+"`") {
			t.Errorf("docs/operations/apps.md does not explain the problem %s (%v)", k.Kind, err)
		}
	}
}

// Two processes report a problem for 20 minutes. That is one alert, which begins after a delay and outlasts the problem
// by five minutes, so that a restart doesn't resolve it.
func TestAlertRulesWithPromtool(t *testing.T) {
	slow.Test(t)
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool, a part of Prometheus, is not installed")
	}
	rules, err := filepath.Abs(alertsFile)
	if err != nil {
		t.Fatal(err)
	}
	tests := fmt.Sprintf("rule_files: [%q]\ntests:\n", rules)
	for severity, alert := range map[string]string{Critical: "LeatAppFailing", Warning: "LeatAppWarning"} {
		tests += fmt.Sprintf(`  - interval: 1m
    input_series:
      - {series: 'leat_stream_problem{app="shop",instance="a",kind="k",subject="totals",severity="%[1]s"}', values: 1+0x20 stale}
      - {series: 'leat_stream_problem{app="shop",instance="b",kind="k",subject="totals",severity="%[1]s"}', values: 1+0x20 stale}
      - {series: 'leat_stream_problem{app="shop",kind="hot-key",severity="hint"}', values: 1+0x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m}
      - expr: ALERTS
        eval_time: 20m
        exp_samples: [{labels: 'ALERTS{alertname="%[2]s",alertstate="firing",app="shop",kind="k",subject="totals",severity="%[1]s"}', value: 1}]
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 24m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: ALERTS, eval_time: 27m}
`, severity, alert)
	}
	// Each app has a story of 40 minutes. The healthy ones must not fire at any time.
	tests += "  - interval: 1m\n    input_series:\n"
	for _, s := range [][4]string{
		{"down", "a", "start_time_seconds", "1x9 stale _x19 2x10"},
		{"crashes", "a", "start_time_seconds", "1 1 2 2 3 3 4x34"}, {"crashes", "a", "start_after_crash_time_seconds", "_ _ 2 2 3 3 4x34"},
		{"deployed-often", "a", "start_time_seconds", "1 1 2 2 3 3 4 4 5x32"}, {"deployed-often", "a", "start_after_crash_time_seconds", "_ _ 2 2 stale"},
		{"deployed", "a", "start_time_seconds", "1x9 stale"}, {"deployed", "b", "start_time_seconds", "_x11 2x30"},
		{"deployed-rebuild-0123abcd", "a", "start_time_seconds", "1x9 stale"},
		{"scaled-down", "a", "start_time_seconds", "1x40"}, {"scaled-down", "b", "start_time_seconds", "1x9 stale"},
	} {
		tests += fmt.Sprintf("      - {series: 'leat_stream_%s{app=%q,instance=%q}', values: %s}\n", s[2], s[0], s[1], s[3])
	}
	tests += `    promql_expr_test:
      - expr: count by (alertname, app) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="LeatAppDown", app="down"}', value: 1}
          - {labels: '{alertname="LeatAppRestarts", app="crashes"}', value: 1}
      - {expr: ALERTS, eval_time: 40m}
`
	file := filepath.Join(t.TempDir(), "tests.yaml")
	if err := os.WriteFile(file, []byte(tests), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"check", "rules", rules}, {"test", "rules", file}} {
		if out, err := exec.CommandContext(t.Context(), promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", args[0], err, out)
		}
	}
}
