package cli

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
)

func TestAppSaveAndRestore(t *testing.T) {
	t.Parallel()
	l := newLeat(t)
	dir := t.TempDir()
	id, in := name("shop"), name("in")
	l.refused("leat app list", "app", "save", id, dir)
	l.refused("there is no complete savepoint", "app", "restore", dir)
	l.run("", "topic", "create", in, "--partitions", "1", "--replication-factor", "1")
	l.run("a\nb\n", "produce", in)
	stop := l.runApp(id, in)
	await.True(t, "the app has counted", func() bool { return strings.Count(l.run("", "consume", in+"-counts", "--until-end"), "\n") >= 2 })
	l.refused("stop its processes first", "app", "save", id, dir, "--retire")
	if out := l.run("", "app", "save", id, t.TempDir()); !strings.Contains(out, "saved "+id) {
		t.Errorf("save of the running app:\n%s", out)
	}
	stop()

	if out := l.run("", "app", "save", id, dir, "--retire"); !strings.Contains(out, id+"-words-changelog") || !strings.Contains(out, "can no longer start on this cluster") {
		t.Errorf("save:\n%s", out)
	}
	l.refused("use --yes", "app", "restore", dir)
	if out := l.run("", "app", "restore", dir, "--dry-run"); !strings.Contains(out, "stop it there for good") || l.describeApp(id).State != "retired" {
		t.Errorf("dry run:\n%s", out)
	}
	if out := l.run("", "app", "restore", dir, "--yes"); !strings.Contains(out, "restored "+id) || l.describeApp(id).State != "stopped" {
		t.Errorf("restore:\n%s", out)
	}
}
