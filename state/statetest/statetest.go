// Package statetest is a conformance test suite for implementations of [state.Backend].
package statetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/state"
)

// Run checks that a backend behaves as an app requires. open must return an empty backend, and arrange for it to be
// closed when the test ends.
func Run(t *testing.T, open func(t *testing.T) state.Backend) {
	for _, c := range []struct {
		name string
		run  func(t *testing.T, b state.Backend)
	}{
		{"opens empty", withStore(isEmpty)},
		{"gets what was put", withStore(getsWhatWasPut)},
		{"applies a batch in order", withStore(appliesInOrder)},
		{"scans ranges both ways", withStore(scansRanges)},
		{"scan stops", withStore(scanStops)},
		{"deletes before", withStore(deletesBefore)},
		{"keeps sessions by their ends", keepsSessions},
		{"finds versions as of a time", keepsVersions},
		{"takes odd keys and values", withStore(oddKeys)},
		{"loads", withStore(loads)},
		{"loads over contents", withStore(loadsOverContents)},
		{"keeps its position", withStore(keepsPosition)},
		{"clears", clears},
		{"refuses use after close", closed},
		{"opens a store once", opensOnce},
		{"refuses a bad spec", badSpec},
		{"keeps tasks and stores apart", keepsApart},
		{"serves readers while it writes", withStore(concurrentReaders)},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, open(t)) })
	}
}

// withStore runs a test on one new store and its empty model.
func withStore(test func(*testing.T, state.Engine, storetest.Model)) func(*testing.T, state.Backend) {
	return func(t *testing.T, b state.Backend) { test(t, storetest.Open(t, b), storetest.Model{}) }
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mustApply applies a batch to an engine and to its model, and checks that they are then equal.
func mustApply(t testing.TB, e state.Engine, m storetest.Model, b *state.Batch) {
	t.Helper()
	must(t, e.Apply(b))
	m.Apply(b)
	storetest.MustEqual(t, e, m)
}

func isEmpty(t *testing.T, e state.Engine, m storetest.Model) {
	storetest.MustEqual(t, e, m)
	if p, ok := e.Position(); ok {
		t.Errorf("position = %v of an empty store", p)
	}
	if _, found, err := e.Get(nil, []byte("k")); found || err != nil {
		t.Errorf("get = %v %v", found, err)
	}
}

func getsWhatWasPut(t *testing.T, e state.Engine, m storetest.Model) {
	mustApply(t, e, m, storetest.Build("a=1", "b=2", "c=3"))
	mustApply(t, e, m, storetest.Build("b=22", "a", "missing"))
	if e.Size() < 4 {
		t.Errorf("size = %d", e.Size())
	}
}

func appliesInOrder(t *testing.T, e state.Engine, m storetest.Model) {
	mustApply(t, e, m, storetest.Build("a=1", "a=2", "b=1", "b", "c", "c=1", "d=1", "<e", "b=9"))
	mustApply(t, e, m, storetest.Build("a=0", "<c", "a=5", "<b", "bb=1"))
	mustApply(t, e, m, &state.Batch{})
}

func scansRanges(t *testing.T, e state.Engine, m storetest.Model) {
	mustApply(t, e, m, storetest.Build("a=1", "ab=2", "b=3", "ba=4", "c=5", "\xff=6", "\xff\xff=7"))
	bounds := [][]byte{nil, {}, []byte("a"), []byte("aa"), []byte("b"), []byte("c"), []byte("d"), {0xff}, {0xff, 0xff}, {0xff, 0xff, 0}}
	for _, from := range bounds {
		for _, to := range bounds {
			for _, reverse := range []bool{false, true} {
				got, err := storetest.Scan(e, from, to, reverse)
				must(t, err)
				if want := m.Scan(from, to, reverse); !slices.Equal(got, want) {
					t.Errorf("scan [%q, %q) reverse %v = %v, want %v", from, to, reverse, got, want)
				}
			}
		}
	}
}

func scanStops(t *testing.T, e state.Engine, m storetest.Model) {
	mustApply(t, e, m, storetest.Build("a=1", "b=2", "c=3", "d=4"))
	for _, reverse := range []bool{false, true} {
		for stop := 1; stop <= 4; stop++ {
			calls := 0
			err := e.Scan(nil, nil, reverse, func(_, _ []byte) bool { calls++; return calls < stop })
			if err != nil || calls != stop {
				t.Errorf("reverse %v: %d calls, %v, want %d", reverse, calls, err, stop)
			}
		}
	}
}

func deletesBefore(t *testing.T, e state.Engine, m storetest.Model) {
	var key []byte
	for window := range int64(20) {
		batch := &state.Batch{}
		for i := range 10 {
			key = statekey.WindowKey(key[:0], window*1000, fmt.Appendf(nil, "key-%d", i))
			batch.Put(key, fmt.Appendf(nil, "%d", window))
		}
		if window >= 5 {
			batch.DeleteBefore(statekey.WindowKey(nil, (window-5)*1000, nil))
		}
		mustApply(t, e, m, batch)
	}
	// DeleteBefore must not hide later writes below its bound.
	late := &state.Batch{}
	late.Put(statekey.WindowKey(nil, 1000, []byte("late")), []byte("v"))
	mustApply(t, e, m, late)
	mustApply(t, e, m, storetest.Build("<"))
	mustApply(t, e, m, storetest.Build("<\xff"))
	storetest.MustEqual(t, e, storetest.Model{})
}

// keepsSessions mimics a session aggregation. Rows move as sessions grow and merge, and are scanned and expired by
// end time.
func keepsSessions(t *testing.T, b state.Backend) {
	e := storetest.OpenTask(t, b, "0_0", state.Spec{Name: "sessions", Kind: state.Session, Retention: 100e6})
	m := storetest.Model{}
	batch := &state.Batch{}
	key := func(start, end int64, key string) []byte { return statekey.SessionKey(nil, start, end, []byte(key)) }
	batch.Put(key(5, 5, "a"), []byte("1"))
	batch.Put(key(3, 300, "long"), []byte("2"))
	batch.Put(key(250, 255, "a"), []byte("3"))
	batch.Put(key(250, 255, "a\x00"), []byte("4"))
	batch.Put(key(0, 256, ""), []byte("5"))
	mustApply(t, e, m, batch)
	batch.Reset()
	batch.Delete(key(5, 5, "a")) // merged into key a's later session
	batch.Delete(key(250, 255, "a"))
	batch.Put(key(5, 255, "a"), []byte("6"))
	mustApply(t, e, m, batch)
	var ends []int64
	err := e.Scan(key(0, 255, ""), key(0, 257, ""), false, func(k, _ []byte) bool {
		_, end, _, _ := statekey.SplitSessionKey(k)
		ends = append(ends, end)
		return true
	})
	if err != nil || !slices.Equal(ends, []int64{255, 255, 256}) {
		t.Errorf("ends %v, %v", ends, err)
	}
	batch.Reset()
	batch.DeleteBefore(key(0, 256, ""))
	mustApply(t, e, m, batch)
	if len(m) != 2 {
		t.Errorf("%d sessions are left, want those that end at 256 and at 300", len(m))
	}
}

// keepsVersions mimics a versioned table. Versions arrive in any order, are looked up as of a given time, and are
// deleted individually.
func keepsVersions(t *testing.T, b state.Backend) {
	e := storetest.OpenTask(t, b, "0_0", state.Spec{Name: "versions", Kind: state.Versioned, Retention: 100e6})
	m := storetest.Model{}
	batch := &state.Batch{}
	batch.Put(statekey.VersionClockKey(), []byte("note"))
	for _, v := range []struct {
		key  string
		time int64
	}{{"a", 300}, {"a", 5}, {"a", 256}, {"a\x00", 7}, {"", 256}, {"b", 0}, {"\xff", 1}} {
		batch.Put(statekey.VersionKey(nil, []byte(v.key), v.time), fmt.Appendf(nil, "%s from %d", v.key, v.time))
	}
	mustApply(t, e, m, batch)
	expect := func(key string, at int64, want string) {
		t.Helper()
		got := ""
		found, err := statekey.VersionAsOf(e, []byte(key), at, func(from int64, value []byte) {
			got = string(value)
			if got != fmt.Sprintf("%s from %d", key, from) {
				t.Errorf("%q from %d is %q", key, from, got)
			}
		})
		if err != nil || got != want || found != (want != "") {
			t.Errorf("%q as of %d is %q, %v, %v, want %q", key, at, got, found, err, want)
		}
	}
	expect("a", 4, "")
	expect("a", 5, "a from 5")
	expect("a", 255, "a from 5")
	expect("a", 256, "a from 256")
	expect("a", math.MaxInt64, "a from 300")
	expect("a\x00", 6, "")
	expect("a\x00", 1000, "a\x00 from 7")
	expect("", 255, "")
	expect("", 256, " from 256")
	expect("b", 0, "b from 0")
	expect("b", -1, "")
	expect("\xff", math.MaxInt64, "\xff from 1")
	expect("c", math.MaxInt64, "")
	for _, c := range []struct{ after, next int64 }{{-1, 5}, {0, 5}, {5, 256}, {255, 256}, {256, 300}, {300, -1}} {
		next, found, err := statekey.VersionAfter(e, []byte("a"), c.after)
		wrongVersion := found && next != c.next
		if err != nil || found != (c.next >= 0) || wrongVersion {
			t.Errorf("version after %d = %d, %v, %v, want %d", c.after, next, found, err, c.next)
		}
	}
	batch.Reset()
	batch.Delete(statekey.VersionKey(nil, []byte("a"), 5))
	batch.Delete(statekey.VersionKey(nil, []byte("a"), 300))
	mustApply(t, e, m, batch)
	expect("a", 255, "")
	expect("a", 1000, "a from 256")
}

func oddKeys(t *testing.T, e state.Engine, m storetest.Model) {
	batch := &state.Batch{}
	batch.Put(nil, []byte("the empty key"))
	batch.Put([]byte("empty"), nil)
	batch.Put([]byte{0}, []byte{0})
	batch.Put([]byte{0, 0}, []byte("x"))
	batch.Put([]byte("!badger!key"), []byte("reserved word"))
	batch.Put(bytes.Repeat([]byte("k"), 70_000), []byte("long key"))
	batch.Put([]byte("long"), bytes.Repeat([]byte("v"), 100_000))
	batch.Put([]byte("longer"), bytes.Repeat([]byte("w"), 1_100_000))
	mustApply(t, e, m, batch)
	must(t, e.Checkpoint(state.Position{Offset: 1}))
	mustApply(t, e, m, storetest.Build("longer", "!badger!key", "long=short"))
}

func loads(t *testing.T, e state.Engine, m storetest.Model) {
	for round := range 5 {
		batch := &state.Batch{}
		for i := range 500 {
			key := fmt.Appendf(nil, "key-%03d", (i*271+round*97)%700)
			if i%7 == round {
				batch.Delete(key)
			} else {
				batch.Put(key, fmt.Appendf(nil, "%d-%d", round, i))
			}
		}
		must(t, e.Load(batch))
		m.Apply(batch)
	}
	must(t, e.FinishLoad(t.Context()))
	must(t, e.Checkpoint(state.Position{Offset: 2500, LeaderEpoch: 3}))
	storetest.MustEqual(t, e, m)
	mustApply(t, e, m, storetest.Build("key-001=after", "key-002", "zzz=1"))
}

func loadsOverContents(t *testing.T, e state.Engine, m storetest.Model) {
	mustApply(t, e, m, storetest.Build("a=1", "b=1", "c=1"))
	for _, batch := range []*state.Batch{storetest.Build("b=2", "d=2"), storetest.Build("<b", "c", "d=3")} {
		must(t, e.Load(batch))
		m.Apply(batch)
	}
	must(t, e.Checkpoint(state.Position{Offset: 7}))
	storetest.MustEqual(t, e, m)
}

func keepsPosition(t *testing.T, e state.Engine, m storetest.Model) {
	for i := range int64(3) {
		mustApply(t, e, m, storetest.Build(fmt.Sprintf("k=%d", i)))
		want := state.Position{Offset: i * 10, LeaderEpoch: int32(i) - 1, Last: state.RecordID{Offset: i, Fingerprint: ^uint64(i)}}
		must(t, e.Checkpoint(want))
		if got, ok := e.Position(); !ok || got != want {
			t.Errorf("position = %v %v, want %v", got, ok, want)
		}
	}
}

func clears(t *testing.T, b state.Backend) {
	e := storetest.Open(t, b)
	m := storetest.Model{}
	mustApply(t, e, m, storetest.Build("a=1", "b=2"))
	must(t, e.Checkpoint(state.Position{Offset: 9}))
	must(t, e.Load(storetest.Build("c=3")))
	for range 2 {
		must(t, e.Clear())
		isEmpty(t, e, storetest.Model{})
		must(t, e.Load(storetest.Build("d=4")))
	}
	must(t, e.Checkpoint(state.Position{Offset: 1}))
	storetest.MustEqual(t, e, storetest.Model{"d": "4"})
	must(t, e.Close())
	e = storetest.Open(t, b)
	if p, ok := e.Position(); ok && p.Offset != 1 {
		t.Errorf("position after reopening = %v", p)
	}
}

func closed(t *testing.T, b state.Backend) {
	e := storetest.Open(t, b)
	must(t, e.Close())
	_, _, getErr := e.Get(nil, []byte("k"))
	for name, err := range map[string]error{
		"Get":        getErr,
		"Scan":       e.Scan(nil, nil, false, func(_, _ []byte) bool { return true }),
		"Apply":      e.Apply(storetest.Build("a=1")),
		"Load":       e.Load(storetest.Build("a=1")),
		"Checkpoint": e.Checkpoint(state.Position{}),
		"Clear":      e.Clear(),
		"Close":      e.Close(),
	} {
		if !errors.Is(err, state.ErrClosed) {
			t.Errorf("%s after Close = %v, want ErrClosed", name, err)
		}
	}
	e.Size()
	storetest.Open(t, b) // it can be opened again
}

func opensOnce(t *testing.T, b state.Backend) {
	storetest.Open(t, b)
	if _, err := b.Open(context.Background(), "0_0", storetest.Spec); !errors.Is(err, state.ErrOpen) {
		t.Errorf("second open = %v, want ErrOpen", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := b.Open(ctx, "0_1", storetest.Spec); !errors.Is(err, context.Canceled) {
		t.Errorf("open after cancel = %v", err)
	}
}

func badSpec(t *testing.T, b state.Backend) {
	_, err := b.Open(context.Background(), "0_0", state.Spec{Name: "../escape"})
	if !errors.Is(err, state.ErrSpec) || !strings.Contains(err.Error(), "escape") {
		t.Errorf("err = %v, want ErrSpec", err)
	}
}

func keepsApart(t *testing.T, b state.Backend) {
	var engines []state.Engine
	var models []storetest.Model
	for _, task := range []string{"0_0", "0_1", "1_0"} {
		for _, name := range []string{"s", "t"} {
			e := storetest.OpenTask(t, b, task, state.Spec{Name: name})
			m := storetest.Model{}
			mustApply(t, e, m, storetest.Build("who="+task+name, "only-"+task+name+"=1"))
			engines, models = append(engines, e), append(models, m)
		}
	}
	for i, e := range engines {
		storetest.MustEqual(t, e, models[i])
	}
}

// concurrentReaders checks that a Scan sees no torn batch: every batch sets all
// keys to the same value.
func concurrentReaders(t *testing.T, e state.Engine, _ storetest.Model) {
	write := func(round int) {
		batch := &state.Batch{}
		for i := range 20 {
			batch.Put(fmt.Appendf(nil, "k%02d", i), fmt.Appendf(nil, "%d", round))
		}
		if err := e.Apply(batch); err != nil {
			t.Error(err)
		}
	}
	write(0)
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for !wake.IsClosed(done) {
				values := map[string]bool{}
				count := 0
				err := e.Scan(nil, nil, false, func(_, value []byte) bool { values[string(value)] = true; count++; return true })
				if err != nil || count != 20 || len(values) != 1 {
					t.Errorf("scan saw %d keys with values %v, %v: a torn batch", count, values, err)
					return
				}
				if _, found, err := e.Get(nil, []byte("k07")); !found || err != nil {
					t.Errorf("get = %v %v", found, err)
					return
				}
			}
		})
	}
	for round := range 200 {
		write(round)
	}
	close(done)
	readers.Wait()
}
