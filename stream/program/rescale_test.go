package program_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/stream/program"
)

// A program with its own broker also adds partitions to its input. The option can stay.
func TestRescale(t *testing.T) {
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
