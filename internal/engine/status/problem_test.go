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

const alertsFile = "../../../docs/operations/alerts.yaml"

const alertsHeader = `# Alert rules of Prometheus for stream apps. Add this file to rule_files. It needs Prometheus 2.42 or later.
#
# There is one rule for each kind of problem that /health, the console and "leat app describe" show. apps.md says when
# each of them begins and ends. The rules after those are for what an app cannot report itself, such as that it is down.
groups:
  - name: leat-apps
    rules:
`

// otherAlerts are those without a kind of problem. A process that is down has no metrics, so the first looks for apps that have had some.
// It leaves out rebuilds, which are meant to end.
const otherAlerts = `      - alert: LeatAppDown
        expr: >-
          max by (app) (last_over_time(leat_stream_start_time_seconds{app!~".+-rebuild-[0-9a-f]{8}"}[1d]))
          unless on (app) leat_stream_start_time_seconds
        for: 2m
        keep_firing_for: 3m # a process that keeps crashing answers now and then
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: No process runs, or Prometheus reaches none"
          description: "Start it. If it has failed, the end of its log has the reason. For an app that was stopped on purpose, this alert ends after a day."
      - alert: LeatAppRestarts
        expr: max by (app) (changes(leat_stream_start_after_crash_time_seconds[30m])) >= 2
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: A process has crashed three times or more in half an hour"
          description: "The end of its former log has the reason. If there is none, check whether it has run out of memory."
      - alert: LeatLag
        expr: >-
          max by (app) (leat_stream_behind_seconds) > 300
          and sum by (app) (leat_stream_lag_records) >= sum by (app) (leat_stream_lag_records offset 5m)
          and sum by (app) (leat_stream_lag_records) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Its input is more than five minutes old, and its lag does not shrink"
          description: "The console shows which operator takes the time. If the program lets records wait that long on purpose, raise the limit of this rule."
      - alert: LeatOldRollupResults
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
		if k.Kind == AppRestarts { // its metric is gone between the starts, so otherAlerts has its rule
			continue
		}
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
	want += otherAlerts
	if os.Getenv("LEAT_UPDATE_DOCS") != "" {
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
	for _, k := range ProblemKinds {
		if k.Kind == AppRestarts {
			continue
		}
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
	// Each app has a story of 40 minutes. The healthy ones must not fire at any time.
	tests += "  - interval: 1m\n    input_series:\n"
	for _, s := range [][4]string{
		{"down", "a", "start_time_seconds", "1x9 stale _x19 2x10"},
		{"crashes", "a", "start_time_seconds", "1 1 2 2 3 3 4x34"}, {"crashes", "a", "start_after_crash_time_seconds", "_ _ 2 2 3 3 4x34"},
		{"deployed-often", "a", "start_time_seconds", "1 1 2 2 3 3 4 4 5x32"}, {"deployed-often", "a", "start_after_crash_time_seconds", "_ _ 2 2 stale"},
		{"behind", "a", "behind_seconds", "0+40x29 0x10"}, {"behind", "a", "lag_records", "0+500x29 0x10"},
		{"stays-behind", "a", "behind_seconds", "900x29 0x10"}, {"stays-behind", "a", "lag_records", "70x29 0x10"},
		{"deployed", "a", "start_time_seconds", "1x9 stale"}, {"deployed", "b", "start_time_seconds", "_x11 2x30"},
		{"deployed-rebuild-0123abcd", "a", "start_time_seconds", "1x9 stale"},
		{"scaled-down", "a", "start_time_seconds", "1x40"}, {"scaled-down", "b", "start_time_seconds", "1x9 stale"},
		{"replays", "a", "behind_seconds", "0+60x40"}, {"replays", "a", "lag_records", "900000-1000x40"},
		{"busy", "a", "behind_seconds", "1x40"}, {"busy", "a", "lag_records", "50000+100x40"},
	} {
		tests += fmt.Sprintf("      - {series: 'leat_stream_%s{app=%q,instance=%q}', values: %s}\n", s[2], s[0], s[1], s[3])
	}
	tests += `    promql_expr_test:
      - expr: count by (alertname, app) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="LeatAppDown", app="down"}', value: 1}
          - {labels: '{alertname="LeatAppRestarts", app="crashes"}', value: 1}
          - {labels: '{alertname="LeatLag", app="behind"}', value: 1}
          - {labels: '{alertname="LeatLag", app="stays-behind"}', value: 1}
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
