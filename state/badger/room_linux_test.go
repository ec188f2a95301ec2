package badger

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
)

// smallDisk returns a directory on its own small file system.
func smallDisk(t *testing.T, size int) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("leat", dir, "tmpfs", 0, fmt.Sprintf("size=%d", size)); err != nil {
		t.Skipf("a small disk needs root: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

const reserveBytes = 96 << 20

// fill makes a file that leaves a bit more than the reserve free, and then grows by 128 MiB a second until there is no
// byte left on its disk.
func fill(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	piece := int64(0)
	for size := int64(0); ; size += piece {
		free, _, err := diskSpace(path)
		if err != nil || free == 0 {
			return err
		}
		piece = min(free, max(128<<10, free-reserveBytes-8<<20))
		if err := unix.Fallocate(int(f.Fd()), 0, size, piece); err != nil && !errors.Is(err, unix.ENOSPC) {
			return err
		}
		time.Sleep(time.Millisecond)
	}
}

// A real disk is repeatedly filled to the last byte, while a store is either busy or idle.
func TestFullDiskDoesNotEndTheProcess(t *testing.T) {
	slow.Test(t)
	dir := smallDisk(t, 256<<20)
	b, err := New(Config{Dir: filepath.Join(dir, "state"), MemoryBytes: 8 << 20, ReserveBytes: reserveBytes, bufferBytes: 1})
	must(t, err)
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	other := filepath.Join(dir, "other")
	write := func(e state.Engine, keys int) error {
		writes := &state.Batch{}
		for range keys {
			writes.Put(fmt.Appendf(nil, "key-%d", random.IntN(5000)), fmt.Appendf(nil, "%0200d", random.Int64()))
		}
		return e.Apply(writes)
	}
	for round := range 8 {
		e, err := b.Open(context.Background(), "0_0", storetest.Spec)
		must(t, err)
		if position, found := e.Position(); found != (round > 0) || position.Offset != int64(round) {
			t.Fatalf("round %d: position %v, %v", round, position, found)
		}
		must(t, write(e, 1000))
		must(t, e.Checkpoint(state.Position{Offset: int64(round + 1)}))
		if round%2 == 0 { // while the store is idle
			must(t, fill(other))
			await.True(t, "no room", func() bool { return b.Room() != nil })
		} else {
			filled := make(chan error, 1)
			time.AfterFunc(time.Duration(random.IntN(50))*time.Millisecond, func() { filled <- fill(other) })
			for err = nil; err == nil; err = write(e, 50) {
				time.Sleep(time.Millisecond)
			}
			if !errors.Is(err, state.ErrNoSpace) {
				t.Fatal(err)
			}
			must(t, <-filled)
		}
		if _, _, err := e.Get(nil, []byte("key-1")); !errors.Is(err, state.ErrNoSpace) {
			t.Fatalf("get: %v, want ErrNoSpace", err)
		}
		must(t, e.Close())
		must(t, os.Remove(other))
		await.True(t, "room again", func() bool { return b.Room() == nil })
	}
	must(t, b.Close())
}
