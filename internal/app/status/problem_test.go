package status

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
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

const alertsFile = "../../../docs/operations/alerts.yaml"

const alertsHeader = `# Alert rules of Prometheus for stream apps. Add this file to rule_files.
#
# There is one rule for each kind of problem that /health, the console and "leat app describe" show. apps.md says when
# each of them begins and ends. A process that does not run has no metrics, so also alert on "up" of its job.
groups:
  - name: leat-apps
    rules:
`

// otherAlerts are those without a kind of problem. The first fires whatever has stopped the results, also if no problem explains it.
const otherAlerts = `      - alert: LeatOldRollupResults
        expr: max by (app, rule) (leat_stream_rollup_result_age_seconds - leat_stream_rollup_window_seconds) > 300
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: The results of rule {{ $labels.rule }} are more than five minutes late"
          description: "Check that samples arrive. The console shows for which series the windows wait."
      - alert: LeatFullRollupDisk
        expr: max by (job) (leat_rollup_disk_bytes / leat_rollup_disk_limit_bytes) > 0.9
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Job {{ $labels.job }}: The topics of a rollup are nearly full, and at their limit it refuses all samples"
          description: "Check that the rules run and that their servers take the results, or raise samples.max_bytes."
      - alert: LeatFailedReload
        expr: leat_program_last_reload_successful == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Process {{ $labels.instance }}: The reload has failed, and the former rules still run"
          description: "The log has the reason. Correct the file and reload it, because a restart may fail too."
`

// alertOf returns the name of the alert for a kind of problem, and its summary.
func alertOf(k ProblemKind, app, subject string) (name, summary string) {
	for word := range strings.SplitSeq(k.Kind, "-") {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	return "Leat" + name, "App " + app + ": " + strings.NewReplacer("{count}", k.Unit+"s", "{subject}", subject).Replace(k.Title)
}

func TestAlertRulesAreUpToDate(t *testing.T) {
	want := alertsHeader
	for _, k := range ProblemKinds {
		wait := "2m" // a short failure ends by itself
		if k.Kind == HotKeyProblem || k.Kind == PausedTasks {
			wait = "15m"
		}
		name, summary := alertOf(k, "{{ $labels.app }}", "{{ $labels.subject }}")
		want += fmt.Sprintf(`      - alert: %s
        expr: max by (app, subject) (leat_stream_problem{kind=%q})
        for: %s
        labels:
          severity: %s
        annotations:
          summary: %q
          description: %q
`, name, k.Kind, wait, k.Severity, summary, k.Next)
	}
	if want += otherAlerts; os.Getenv("LEAT_UPDATE_DOCS") != "" {
		if err := os.WriteFile(alertsFile, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(alertsFile); string(got) != want {
		t.Errorf("docs/operations/alerts.yaml is out of date (%v): run this test with LEAT_UPDATE_DOCS=1", err)
	}
	guide, err := os.ReadFile("../../../docs/operations/apps.md")
	for _, k := range ProblemKinds {
		if !strings.Contains(string(guide), "`"+k.Kind+"`") {
			t.Errorf("docs/operations/apps.md does not explain the problem %s (%v)", k.Kind, err)
		}
	}
}

// Two processes report a problem for 20 minutes. That is one alert, which begins after a delay and ends with the problem.
func TestAlertRulesWithPromtool(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool, a part of Prometheus, is not installed")
	}
	rules, err := filepath.Abs(alertsFile)
	if err != nil {
		t.Fatal(err)
	}
	tests := fmt.Sprintf("rule_files: [%q]\ntests:\n", rules)
	for _, k := range ProblemKinds {
		name, summary := alertOf(k, "shop", "totals")
		tests += fmt.Sprintf(`  - interval: 1m
    input_series:
      - {series: 'leat_stream_problem{app="shop",instance="a",kind="%[1]s",subject="totals"}', values: 1+0x20 stale}
      - {series: 'leat_stream_problem{app="shop",instance="b",kind="%[1]s",subject="totals"}', values: 1+0x20 stale}
      - {series: 'leat_stream_problem{app="other",kind="other"}', values: 1+0x30}
    alert_rule_test:
      - {alertname: %[2]s, eval_time: 1m}
      - {alertname: %[2]s, eval_time: 20m, exp_alerts: [{exp_labels: {app: shop, subject: totals, severity: %[3]s}, exp_annotations: {summary: %[4]q, description: %[5]q}}]}
      - {alertname: %[2]s, eval_time: 22m}
`, k.Kind, name, k.Severity, summary, k.Next)
	}
	tests += `  - interval: 1m
    input_series:
      - {series: 'leat_rollup_disk_bytes{job="j",instance="a"}', values: 80+0x4 95+0x4 70}
      - {series: 'leat_rollup_disk_limit_bytes{job="j",instance="a"}', values: 100+0x10}
      - {series: 'leat_program_last_reload_successful{job="j",instance="a"}', values: 1+0x4 0+0x4 1}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="LeatFullRollupDisk"}', value: 1}, {labels: '{alertname="LeatFailedReload"}', value: 1}]
      - {expr: ALERTS, eval_time: 10m}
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
