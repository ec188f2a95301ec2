package stream_test

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/report"
)

// The rebuilt store comes from its changelog, but the store that it replaces is already on the disk.
func TestCutoverReusesThePreviousStore(t *testing.T) {
	slow.Test(t)
	r := newRebuilding(t)
	r.produce(r.in, keyed(0, 1000)...)
	r.produce(r.in, row("k", "a", 2000), row("k", "x", 2001), row("k", "y", 2002))
	dir := t.TempDir()
	onDisk := func(cfg *stream.Config) {
		cfg.StateDir = dir
		cfg.OnRestore = func(p report.RestoreProgress) {
			const markers = 10 // transaction markers can follow a checkpoint
			if p.Store != "all" && p.Total > markers {
				t.Errorf("task %s restores %d offsets of store %q", p.Task, p.Total, p.Store)
			}
		}
	}
	r.finish(r.start(r.concatenating(1, "y"), onDisk))
	if rows := len(r.written(r.rows)); rows < 1000 {
		t.Fatalf("the table has only %d rows", rows)
	}
	r.finish(r.start(r.concatenating(2, "x"), onDisk))
	r.expect(r.rows, "k=ay")
	r.finish(r.start(r.concatenating(3, "xy"), onDisk))
	r.expect(r.rows, "k=a")
}
