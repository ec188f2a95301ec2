package badger

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
)

// disk is a fake disk whose free space the test controls.
type disk struct{ free atomic.Int64 }

func openOn(t *testing.T, d *disk) *Backend {
	t.Helper()
	b, err := New(Config{Dir: t.TempDir(), diskSpace: func(string) (int64, int64, error) { return d.free.Load(), 1 << 40, nil }})
	must(t, err)
	t.Cleanup(func() { must(t, b.Close()) })
	return b
}

// When free space drops below the reserve, the stores are suspended with their data intact, before the disk fills up.
func TestStoresAreSuspendedBeforeTheDiskIsFull(t *testing.T) {
	t.Parallel()
	d := &disk{}
	d.free.Store(1 << 40)
	b := openOn(t, d)
	e := openStore(t, b)
	m := storetest.Model{}
	batch := storetest.Build("a=1", "b=2")
	must(t, e.Apply(batch))
	m.Apply(batch)
	must(t, e.Checkpoint(state.Position{Offset: 5}))
	must(t, b.Room())
	d.free.Store(200 << 20)
	await.True(t, "no room", func() bool { return errors.Is(b.Room(), state.ErrNoSpace) })
	if text := b.Room().Error(); !strings.Contains(text, "200 MiB free") || !strings.Contains(text, "larger disk") {
		t.Error(text)
	}
	// The store accepts writes until it is suspended, so this one must not change it.
	await.True(t, "suspended", func() bool { return errors.Is(e.Apply(batch), state.ErrNoSpace) })
	_, _, err := e.Get(nil, []byte("a"))
	for name, err := range map[string]error{
		"get": err, "load": e.Load(storetest.Build("a=9")), "checkpoint": e.Checkpoint(state.Position{}), "clear": e.Clear(),
		"scan": e.Scan(nil, nil, false, func(_, _ []byte) bool { return true }),
	} {
		if !errors.Is(err, state.ErrNoSpace) {
			t.Errorf("%s: %v, want ErrNoSpace", name, err)
		}
	}
	if _, err := b.Open(context.Background(), "0_1", storetest.Spec); !errors.Is(err, state.ErrNoSpace) {
		t.Errorf("open: %v, want ErrNoSpace", err)
	}
	must(t, e.Close())
	d.free.Store(300 << 20) // the stores would need some of it, and touch the reserve again
	time.Sleep(3 * watchInterval)
	if b.Room() == nil {
		t.Error("there is room, but hardly more than the reserve")
	}
	d.free.Store(1 << 40)
	await.True(t, "room again", func() bool { return b.Room() == nil })
	e = openStore(t, b)
	storetest.MustEqual(t, e, m)
	if p, found := e.Position(); !found || p.Offset != 5 {
		t.Errorf("position %v, %v", p, found)
	}
	must(t, e.Close())
}

// A batch that exceeds the free space is rejected, and the store remains usable.
func TestBatchWithoutRoomIsRefused(t *testing.T) {
	t.Parallel()
	d := &disk{}
	d.free.Store(1 << 40)
	b := openOn(t, d)
	b.mu.Lock()
	b.config.ReserveBytes = 0
	b.mu.Unlock()
	e := openStore(t, b)
	m := storetest.Model{}
	d.free.Store(20 << 20)
	large := &state.Batch{}
	large.Put([]byte("large"), make([]byte, 10<<20))
	if err := e.Apply(large); !errors.Is(err, state.ErrNoSpace) || !strings.Contains(err.Error(), "20 MiB free") {
		t.Errorf("apply: %v, want ErrNoSpace", err)
	}
	small := storetest.Build("a=1")
	must(t, e.Apply(small))
	m.Apply(small)
	storetest.MustEqual(t, e, m)
	must(t, e.Close())
}
