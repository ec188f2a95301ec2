package program_test

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/source/file"
)

// A program with its own broker also adds partitions to its input. The option can stay.
func TestRescale(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	dir := t.TempDir()
	if _, err := run(t, "", withStdin(countWords()), []string{"--rescale", "4", "--reset"}); err == nil || !strings.Contains(err.Error(), "leave out --reset") {
		t.Errorf("with --reset: %v", err)
	}
	var started atomic.Int32
	tasks := program.Go(func(ctx context.Context, r *program.Running) error {
		if err := r.AwaitReady(ctx); err != nil {
			return err
		}
		started.Store(int32(len(r.App.Health().Tasks)))
		return nil
	})
	for _, c := range []struct {
		input, want, partitions string
		tasks                   int32
	}{
		{"a b c d", "a 1\nb 1\nc 1\nd 1\n", "2", 6},
		{"a b c d", "a 2\nb 2\nc 2\nd 2\n", "6", 18},
		{"a", "a 3\n", "6", 18},
	} {
		out, err := run(t, c.input, withStdin(countWords()), []string{"--data-dir", dir, "--rescale", c.partitions}, tasks)
		if out != c.want || err != nil || started.Load() != c.tasks {
			t.Errorf("%+v: printed %q with %d tasks, %v", c, out, started.Load(), err)
		}
	}
}

func TestRescaleBesideARunningProcess(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	pattern := filepath.Join(t.TempDir(), "*.txt")
	start := func(arguments ...string) (app *stream.App, stop func()) {
		top := topology.New()
		top.FromSource("text", file.Lines(pattern, file.Follow()), topology.Partitions(2)).
			GroupBy("by-line", strings.ToLower).Count("counts").To(counts)
		var ready atomic.Pointer[stream.App]
		p := program.New("words", top, program.Go(func(ctx context.Context, r *program.Running) error {
			ready.Store(r.App)
			<-ctx.Done()
			return nil
		}))
		p.Args = append(arguments, "--bootstrap", b.Addr(), "--data-dir", t.TempDir())
		p.Stderr = t.Output()
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() {
			if err := p.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		stop = func() {
			cancel()
			running.Wait()
		}
		t.Cleanup(stop)
		await.True(t, "the process is ready", func() bool { return ready.Load() != nil && ready.Load().Ready() == nil })
		return ready.Load(), stop
	}
	_, stopOld := start()
	next, _ := start("--rescale", "4")
	stopOld()
	await.True(t, "the new process has four tasks on each side of the repartition", func() bool { return len(next.Health().Tasks) == 8 })
}
