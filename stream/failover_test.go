package stream_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// never is a timeout that no test outlasts.
const never = 10 * time.Minute

// withoutTimeouts makes a test fail if the app waits for the end of a session or of a transaction.
func withoutTimeouts(cfg *stream.Config) {
	cfg.SessionTimeout = never
	cfg.TransactionTimeout = never
}

// failover is a test of an app whose input flows all the time.
type failover struct {
	*killing
	stopFeeding func()
}

func newFailover(t *testing.T) *failover {
	t.Helper()
	if testing.Short() {
		t.Skip("it runs processes")
	}
	c := newCluster(t)
	k := newKilling(t, c, 1)
	return &failover{k, k.startFeeding(t)}
}

// startVictim starts a process. kill ends it with SIGKILL while it has an open transaction with output and offsets.
func (f *failover) startVictim() (kill func()) {
	v := f.victims[0]
	v.Dynamic = true
	v.Step = "after offsets"
	p := f.ledger.start(f.t, v)
	f.poll(f.t, "the process runs tasks", func() bool { return f.ledger.has(v.Instance) })
	return func() {
		f.awaitProgress(f.t)
		if err := p.cmd.Process.Signal(syscall.SIGUSR1); err != nil {
			f.t.Fatal(err)
		}
		<-p.ended
	}
}

// observed is an app in the process of the test, with its log and metrics.
type observed struct {
	*running
	log     told
	metrics *prometheus.Registry
}

func (f *failover) observe(change func(*stream.Config)) *observed {
	o := &observed{metrics: prometheus.NewRegistry()}
	o.running = f.start(copyAndCount(f.t, f.in, f.copied, f.counts), func(cfg *stream.Config) {
		withoutTimeouts(cfg)
		o.log.follow(cfg)
		cfg.Metrics = o.metrics
		cfg.CommitInterval = 100 * time.Millisecond
		if change != nil {
			change(cfg)
		}
	})
	return o
}

// awaitMetric waits until the values of a counter or gauge add up to want.
func (o *observed) awaitMetric(name string, want float64) {
	o.t.Helper()
	eventually(o.t, func() error {
		families, err := o.metrics.Gather()
		var got float64
		for _, family := range families {
			for _, m := range family.GetMetric() {
				if family.GetName() == "leat_stream_"+name {
					got += m.GetCounter().GetValue() + m.GetGauge().GetValue()
				}
			}
		}
		if got != want {
			return fmt.Errorf("%s is %v, want %v\n%s", name, got, want, o.log.String())
		}
		return err
	})
}

// finish checks that every input was processed exactly once.
func (f *failover) finish(apps ...*observed) {
	f.stopFeeding()
	f.awaitLag(f.t)
	for _, app := range apps {
		app.stopped()
	}
	f.verify(f.t)
}

func TestRestartReplacesTheFormerMember(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	f := newFailover(t)
	kill := f.startVictim()
	kill()
	// The victim had two workers, so one transactional id has no successor.
	app := f.observe(func(cfg *stream.Config) {
		cfg.StateDir = f.victims[0].Dir
		cfg.Workers = 1
	})
	app.awaitMetric("removed_processes_total", 1)
	f.finish(app)
	if !strings.Contains(app.log.String(), "removed this process's previous member") {
		t.Errorf("the log does not name the removal:\n%s", app.log.String())
	}
}

func TestRestartWithAnotherTopology(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	out, dir := c.topic("counts", 1), t.TempDir()
	for i, in := range []string{"old", "new"} {
		app := c.start(wordCount(t, c.topic(in, 1), out, topology.Version(i+1).FromNow()), func(cfg *stream.Config) {
			withoutTimeouts(cfg)
			cfg.StateDir = dir
		})
		app.reach(stream.Running)
		app.kill()
		_ = app.wait()
	}
}

func TestPeerRemovesAKilledProcess(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	f := newFailover(t)
	kill := f.startVictim()
	app := f.observe(nil)
	awaitTasks(t, app.running, 8)
	app.awaitMetric("watched_processes", 1)
	kill()
	app.awaitMetric("removed_processes_total", 1)
	app.awaitMetric("watched_processes", 0)
	f.finish(app)
	if !strings.Contains(app.log.String(), "removed a process from the group because it refuses connections") {
		t.Errorf("the log does not name the removal:\n%s", app.log.String())
	}
}

// A process refuses connections in the middle of a commit, and continues the commit after its tasks have moved.
func TestRemovedProcessWasAlive(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, step := range slow.Size([]string{"after offsets"}, []string{"before produce", "after produce", "after offsets"}) {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			f := newFailover(t)
			suspect, app := f.observe(nil), f.observe(nil)
			awaitTasks(t, suspect.running, 8)
			awaitTasks(t, app.running, 8)
			app.awaitMetric("watched_processes", 1)
			moved := make(chan struct{})
			resume := sync.OnceFunc(func() { close(moved) })
			defer resume()
			suspect.atStep.Store(new(func(at string) {
				if at == step {
					sealed.Open(suspect).RefusePeers()
					<-moved
				}
			}))
			awaitTasks(t, app.running, 16)
			f.awaitProgress(t)
			resume()
			awaitTasks(t, app.running, 8)
			awaitTasks(t, suspect.running, 8)
			f.awaitProgress(t)
			app.awaitMetric("removed_processes_total", 1) // the port still refuses connections, but the new member never answered
			f.finish(suspect, app)
		})
	}
}

// The copied directory names a live member. That member is removed only if it can't prove that it is alive, in which
// case it rejoins.
func TestCopyOfARunningProcess(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for listen, removed := range map[string]float64{":0": 0, "off": 1} {
		t.Run(listen, func(t *testing.T) {
			t.Parallel()
			f := newFailover(t)
			dirs := []string{t.TempDir(), t.TempDir()}
			original := f.observe(func(cfg *stream.Config) {
				cfg.StateDir = dirs[0]
				cfg.LivenessListen = listen
			})
			original.reach(stream.Running)
			for _, name := range []string{"process.id", "member.json"} {
				content, err := os.ReadFile(filepath.Join(dirs[0], name))
				if err == nil {
					err = os.WriteFile(filepath.Join(dirs[1], name), content, 0o644)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			copied := f.observe(func(cfg *stream.Config) { cfg.StateDir = dirs[1] })
			eventually(t, func() error { return differ(dirs) })
			awaitTasks(t, original.running, 8)
			awaitTasks(t, copied.running, 8)
			copied.awaitMetric("removed_processes_total", removed)
			f.finish(original, copied)
		})
	}
}
