package stream_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream"
)

// smallDisk returns a directory with a file system of its own, which is full soon.
func smallDisk(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("leat", dir, "tmpfs", 0, "size=256m"); err != nil {
		t.Skipf("a small disk needs root: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// fill writes a file, as fast as a good disk takes it, until there is no byte left.
func fill(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	for piece := make([]byte, 512<<10); err == nil; time.Sleep(time.Millisecond) {
		_, err = f.Write(piece)
	}
	if errors.Is(err, unix.ENOSPC) {
		return nil
	}
	return err
}

// Another program fills the disk while an app writes its state: the app waits until there is
// room, and counts on.
func TestAppWaitsWhileTheDiskIsFull(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	disk := smallDisk(t)
	d := newDamaged(t)
	registry := prometheus.NewRegistry()
	var mu sync.Mutex
	var told []error
	app := d.start(d.plan, func(cfg *stream.Config) {
		cfg.StateDir = filepath.Join(disk, "state")
		cfg.Metrics = registry
		cfg.OnError = func(err error) {
			mu.Lock()
			defer mu.Unlock()
			told = append(told, err)
		}
	})
	waiting := func() float64 {
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if f.GetName() == "leat_stream_out_of_space" {
				return f.GetMetric()[0].GetGauge().GetValue()
			}
		}
		t.Fatal("there is no such metric")
		return 0
	}
	other := filepath.Join(disk, "other")
	for range slow.Size(1, 4) {
		app.reach(stream.Running)
		d.count()
		filled := make(chan error, 1)
		go func() { filled <- fill(other) }()
		d.produce(d.in, lines("wN", 100)...)
		d.n += 10
		if err := <-filled; err != nil {
			t.Fatal(err)
		}
		app.reach(stream.OutOfSpace)
		if waiting() != 1 {
			t.Error("the metric does not say that the app waits")
		}
		d.produce(d.in, lines("wN", 100)...) // waits, too
		d.n += 10
		if err := os.Remove(other); err != nil {
			t.Fatal(err)
		}
	}
	app.reach(stream.Running)
	d.count()
	if waiting() != 0 {
		t.Error("the metric says that the app still waits")
	}
	app.stopped()
	mu.Lock()
	defer mu.Unlock()
	if len(told) == 0 {
		t.Error("OnError was not told")
	}
	for _, err := range told {
		if !errors.Is(err, state.ErrNoSpace) {
			t.Errorf("told of %v", err)
		}
	}
}

// The disk stays full: the app ends, and says why.
func TestAppEndsWhenTheDiskStaysFull(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	disk := smallDisk(t)
	d := newDamaged(t)
	other := filepath.Join(disk, "other")
	if err := errors.Join(fill(other), os.Truncate(other, 250<<20)); err != nil {
		t.Fatal(err)
	}
	app := d.start(d.plan, func(cfg *stream.Config) {
		cfg.StateDir = filepath.Join(disk, "state")
		sealed.Edit(cfg).DiskTimeout = 300 * time.Millisecond
	})
	if err := app.wait(); !errors.Is(err, state.ErrNoSpace) || !strings.Contains(err.Error(), "the disk was full for 300ms") {
		t.Fatalf("the app ended with %v", err)
	}
}
