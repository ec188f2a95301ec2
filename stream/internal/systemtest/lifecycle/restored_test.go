package lifecycle_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/backups"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/source"
)

// restorable is a cluster with a continuous backup.
type restorable struct {
	*cluster
	backup string
}

func newRestorable(t *testing.T) *restorable {
	dir := t.TempDir()
	return &restorable{newCluster(t, brokertest.InMemoryDisk(), backups.To(dir)).create(1, in.Name, out.Name), dir}
}

func (r *restorable) awaitBackup() time.Time { return backups.Await(r, r.broker.Addr()) }

// restoreTo replaces the broker. The new one has a backup of its own.
func (r *restorable) restoreTo(instant time.Time) {
	lost := r.backup
	r.backup = r.TempDir()
	r.broker = backups.Restore(r.T, r.broker, lost, instant, backups.To(r.backup))
}

// expectNoErrors fails the test if a process that starts from now on reports an error.
func (r *restorable) expectNoErrors() {
	r.config.OnError = func(err error) { r.Errorf("the app has reported: %v", err) }
}

func TestAppWithoutEffectsContinuesOnARestoredCluster(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newRestorable(t)
	c.config.StateDir = t.TempDir()
	c.send("ab")
	c.run(joined())
	instant := c.awaitBackup()
	c.send("cd")
	c.run(joined())
	c.restoreTo(instant)

	c.send("efg")
	c.expectNoErrors()
	c.run(joined())
	c.expect(c.values(out.Name), "a ab abe abef abefg")
}

// The process has seen nothing that the backup lacks, so no offset reveals the restore.
func TestRunningProcessNoticesARestoredCluster(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newRestorable(t)
	c.send("a")
	p := c.start(copied(nil))
	await.True(t, "the input is read", func() bool { return c.hasRead(p) })
	c.restoreTo(c.awaitBackup())
	<-p.ctx.Done()
	c.wantError(p.stop(), "restored from a backup while the process was running")
}

// counting is a source that counts the calls to its methods.
type counting struct{ calls atomic.Int64 }

func (s *counting) Open(context.Context, source.Host) error {
	s.calls.Add(1)
	return nil
}

func (s *counting) Read(_ context.Context, _ []byte, out source.Output[string, string]) error {
	s.calls.Add(1)
	return out.Checkpoint([]byte("end"))
}

func TestRestoreIsConfirmedOnce(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newRestorable(t)
	to, from := &target{}, &counting{}
	program := func() *topology.Topology {
		top := topology.New()
		top.From(in).ToSink("rows", to)
		top.FromSource("feed", from).Peek(func(string) {}).To(out)
		return top
	}
	c.send("ab")
	c.run(program())
	instant := c.awaitBackup()
	c.send("cd")
	c.run(program())
	c.restoreTo(instant)

	c.send("efghij")
	calls := from.calls.Load()
	c.planRefuses(program(), "restored from a backup")
	c.refuses(program(), "restored from a backup", `Sink "rows" keeps`, `Source "feed" will read`, "will repeat its calls", "--accept-lost-records")
	if from.calls.Load() != calls {
		t.Error("the app has used its source without a confirmation")
	}
	c.expect(valuesIn(to), "a b c d")

	// The process that confirms never reaches the sink. The next one must still accept that the target is ahead.
	down := &switchable{}
	down.down.Store(true)
	confirming := topology.New()
	confirming.From(in).ToSink("rows", down)
	confirming.FromSource("feed", from).Peek(func(string) {}).To(out)
	c.config.AcceptLostRecords = true
	c.until(confirming, "the app runs", func(p *process) bool { return p.State() == stream.Running })
	c.config.AcceptLostRecords = false
	c.expectNoErrors()
	c.run(program())
	c.expect(valuesIn(to), "a b c d e f g h i j")

	c.restoreTo(c.awaitBackup())
	c.config.OnError = nil
	c.refuses(program(), "restored from a backup")
}

func TestResetDoesNotConfirmARestore(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newRestorable(t)
	to := &target{}
	c.send("a")
	c.run(copied(to))
	c.restoreTo(c.awaitBackup())
	c.reset()
	c.refuses(copied(to), "restored from a backup", `Sink "rows"`)
	c.accepting(copied(to))
	c.reset()
	c.run(copied(to))
}

func TestSavepointFitsARestoredCluster(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newRestorable(t)
	c.send("a")
	c.run(joined())
	dir := c.save(admin.SaveOptions{})
	c.send("b")
	c.run(joined())
	c.restoreTo(c.awaitBackup())
	if c.restore(dir).Moved {
		t.Error("the restored cluster was mistaken for another one")
	}
	c.run(joined())
	if got := strings.Join(c.values(out.Name)["k"], " "); got != "a ab ab" {
		t.Errorf("the output is %q", got)
	}
}
