package stream_test

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
)

// A start and a stop log a few lines, however many tasks there are. A reset adds one line, also in a process that starts later
// than the others. Warnings about replaced changelogs are for state that was really lost.
func TestLogOfStartsAndResets(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("lines", 3), c.topic("counts", 1)
	p := wordCount(t, in, out)
	app := c.prefix + "app"
	r := c.reader(out)
	run := func(dir string, count int64) string {
		t.Helper()
		var log syncBuffer
		running := c.start(p, func(cfg *stream.Config) {
			cfg.StateDir = dir
			cfg.Logger = zerolog.New(&log).Level(zerolog.InfoLevel)
		})
		running.reach(stream.Running)
		c.produce(in, lines("w", 1)...)
		newCounts().reach(r, count, "w")
		running.stopped()
		return log.String()
	}
	expect := func(log, line string) {
		t.Helper()
		if strings.Count(log, "\n") > 6 || strings.Count(log, line) != 1 || strings.Contains(log, "another changelog") {
			t.Errorf("want a few lines, one of them with %q:\n%s", line, log)
		}
	}
	first, second := t.TempDir(), t.TempDir()
	expect(run(first, 1), "the app is ready")
	expect(run(second, 2), "the app has stopped")
	c.deleteAllRecords(in)
	cfg := stream.Config{AppID: app, Bootstrap: []string{c.addr}, AcceptLostRecords: true}
	if _, err := admin.Reset(t.Context(), cfg, admin.ResetOptions{}); err != nil {
		t.Fatal(err)
	}
	expect(run(first, 1), "the app was reset")
	expect(run(second, 2), "the app was reset")

	if err := c.client.DeleteTopics(t.Context(), plan.ManifestTopicName(app), plan.ChangelogTopic(app, state.Spec{Name: "word-counts"})); err != nil {
		t.Fatal(err)
	}
	if log := run(first, 1); !strings.Contains(log, "another changelog") {
		t.Errorf("the topics were deleted by hand, but the log has no warning:\n%s", log)
	}
}
