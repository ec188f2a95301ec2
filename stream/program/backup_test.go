package program_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	model "github.com/prometheus/client_model/go"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
)

func TestBackUpAndRestoreAProgram(t *testing.T) {
	t.Parallel()
	backup := t.TempDir()
	expect := func(want string, arguments ...string) {
		t.Helper()
		if out, err := run(t, "be", withStdin(countWords()), arguments); out != want || err != nil {
			t.Fatalf("%v: the program printed %q, %v, want %q", arguments, out, err, want)
		}
	}
	original := []string{"--data-dir", t.TempDir(), "--backup", backup}
	expect("be 1\n", original...)
	afterFirst := time.Now().Format(time.RFC3339Nano)
	expect("be 2\n", original...)
	restored := []string{"--data-dir", t.TempDir(), "--restore", backup}
	expect("be 3\n", restored...)
	expect("be 4\n", restored...) // a restart doesn't restore again
	expect("be 2\n", "--data-dir", t.TempDir(), "--restore", backup, "--restore-time", afterFirst)

	missing := filepath.Join(t.TempDir(), "not-mounted")
	for _, c := range []struct {
		want      string
		arguments []string
	}{
		{"only an embedded broker", []string{"--backup", backup, "--bootstrap", "127.0.0.1:1"}},
		{"only an embedded broker", []string{"--restore", backup, "--bootstrap", "127.0.0.1:1"}},
		{"--restore-time needs a backup", []string{"--restore-time", afterFirst}},
		{"there is no backup", []string{"--restore", missing, "--backup", missing}},
		{"broker/s3backup", []string{"--backup", "s3://bucket/prefix"}},
		{"has the files of a broker", []string{"--data-dir", filepath.Join(restored[1], "broker")}},
	} {
		if _, err := run(t, "be", withStdin(countWords()), c.arguments); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: got %v, want %q in it", c.arguments, err, c.want)
		}
	}
}

func TestAProgramExportsItsBackupsMetrics(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	var metrics prometheus.Gatherer
	check := program.Configure(func(c *stream.Config) {
		metrics = c.Metrics.(prometheus.Gatherer)
		families, err := metrics.Gather()
		if !slices.ContainsFunc(families, func(f *model.MetricFamily) bool { return f.GetName() == "leat_backup_late" }) {
			t.Errorf("the metrics lack leat_backup_late: %v", err)
		}
	})
	if _, err := run(t, "be", withStdin(countWords()), []string{"--backup", t.TempDir()}, check); err != nil || metrics == nil {
		t.Errorf("the program returns %v, and has the metrics %v", err, metrics)
	}
}
