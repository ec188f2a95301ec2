package cli

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/clitest"
)

func TestAppSaveAndRestore(t *testing.T) {
	t.Parallel()
	l := newLeat(t)
	dir := t.TempDir()
	id, in := clitest.Name("shop"), clitest.Name("in")
	l.Refused("leat app list", "app", "save", id, dir)
	l.Refused("there is no complete savepoint", "app", "restore", dir)
	l.Run("", "topic", "create", in, "--partitions", "1", "--replication-factor", "1")
	l.Run("a\nb\n", "produce", in)
	stop := l.runApp(id, in)
	await.True(t, "the app has counted", func() bool { return strings.Count(l.Run("", "consume", in+"-counts", "--until-end"), "\n") >= 2 })
	l.Refused("stop its processes first", "app", "save", id, dir, "--retire")
	if out := l.Run("", "app", "save", id, t.TempDir()); !strings.Contains(out, "saved "+id) {
		t.Errorf("save of the running app:\n%s", out)
	}
	stop()

	if out := l.Run("", "app", "save", id, dir, "--retire"); !strings.Contains(out, id+"-words-changelog") || !strings.Contains(out, "can no longer start on this cluster") {
		t.Errorf("save:\n%s", out)
	}
	l.Refused("use --yes", "app", "restore", dir)
	if out := l.Run("", "app", "restore", dir, "--dry-run"); !strings.Contains(out, "stop it there for good") || l.describeApp(id).State != "retired" {
		t.Errorf("dry run:\n%s", out)
	}
	if out := l.Run("", "app", "restore", dir, "--yes"); !strings.Contains(out, "restored "+id) || l.describeApp(id).State != "stopped" {
		t.Errorf("restore:\n%s", out)
	}
}
