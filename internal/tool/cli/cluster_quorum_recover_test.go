package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
)

// TestLostDiskReturnsAfterARecovery follows "Recover a lost quorum" in docs/operations/brokers.md. The survivor has
// missed a topic and some records, which the operator gets back from a disk that turns up later.
func TestLostDiskReturnsAfterARecovery(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	w := newWalk(t)
	survivor, returning, destroyed := w.formCluster()
	w.run("", "leat topic create orders --partitions 6 --replication-factor 3")
	w.produce()
	w.stop(survivor.id)
	w.produce()
	w.run("", "leat topic create later --partitions 1 --replication-factor 2")
	w.run("one\ntwo\n", "leat produce later")
	w.kill(returning)
	w.destroy(destroyed)

	if out, err := w.ask(survivor, "", "leat cluster quorum recover a --force"); err == nil || !strings.Contains(string(out), "use --yes") {
		t.Fatalf("a recovery without a confirmation: %v\n%s", err, out)
	}
	w.recoverQuorum("leat cluster quorum recover a")
	survivor.line += " --set unclean.recovery.timeout.ms=1000"
	w.start(survivor)
	w.ready(survivor.name)
	w.start(destroyed)
	w.ready(destroyed.name)
	w.produce()

	w.start(returning)
	<-returning.ended // because it is outdated
	returning.line += " --rejoin"
	w.start(returning)
	w.ready(returning.name)
	w.inSync()
	kept, err := filepath.Glob(filepath.Join(w.dir, returning.name, "truncated", "*", "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range kept {
		if filepath.Base(dir) == "later-0" {
			if out, _ := w.try("", "leat log repair --yes "+dir); !strings.Contains(string(out), "create it") {
				t.Errorf("the repair of a lost topic says: %s", out)
			}
			w.run("", "leat topic create later --partitions 1")
		}
		w.run("", "leat log repair --yes "+dir)
	}
	w.consume()
	if got := w.run("", "leat consume later --until-end"); got != "one\ntwo\n" {
		t.Errorf("the restored topic has %q", got)
	}
}

// destroy kills a node and deletes its data directory.
func (w *walk) destroy(n *walkNode) {
	w.t.Helper()
	w.kill(n)
	if err := os.RemoveAll(filepath.Join(w.dir, n.name)); err != nil {
		w.t.Fatal(err)
	}
}

// recoverQuorum runs and confirms a recovery. It needs --force, because another test may have got a stopped node's port.
func (w *walk) recoverQuorum(line string) {
	w.t.Helper()
	w.written(line)
	if out, err := w.ask(w.nodes[0], "", line+" --yes --force"); err != nil {
		w.t.Fatalf("%s: %v\n%s", line, err, out)
	}
}
