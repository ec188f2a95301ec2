package badger

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/state"
)

// diskCost is what the process has read from the disk, and how often it had to start a read and wait for it.
type diskCost struct{ bytes, faults int64 }

// measureCold evicts a run from the page cache, as memory pressure would, and returns the cost of a function.
func measureCold(t *testing.T, r run, read func()) diskCost {
	must(t, unix.Madvise(r.data, unix.MADV_DONTNEED))
	f, err := os.Open(filepath.Join(r.dir, tablesName))
	must(t, err)
	defer f.Close()
	must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	var before, after unix.Rusage
	must(t, unix.Getrusage(unix.RUSAGE_SELF, &before))
	read()
	must(t, unix.Getrusage(unix.RUSAGE_SELF, &after))
	return diskCost{512 * int64(after.Inblock-before.Inblock), int64(after.Majflt - before.Majflt)}
}

// It is not parallel, because it measures the whole process.
func TestColdStoreReadsOnlyWhatItNeeds(t *testing.T) {
	slow.Extra(t)
	dir, err := os.MkdirTemp("/var/tmp", "leat") // unlike the default, this directory is rarely in memory
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	b, _ := open(t, dir)
	e := openStore(t, b)
	const rows, lookups = 20_000, 500
	var keys [][]byte
	batch := &state.Batch{}
	for n := range rows {
		key := fmt.Appendf(nil, "key-%05d", n)
		batch.Put(key, make([]byte, 1000))
		if n%(rows/lookups) == 0 {
			keys = append(keys, key)
		}
	}
	spillBatch(t, e, batch)
	must(t, e.Checkpoint(state.Position{}))
	lookUp := func() {
		for _, key := range keys {
			if _, found, err := e.Get(nil, key); !found {
				t.Fatalf("%s is missing: %v", key, err)
			}
		}
	}

	r := e.snapshot.runs[0]
	plain := measureCold(t, r, lookUp)
	if plain.faults < lookups/2 && plain.bytes < r.size()/2 {
		t.Skipf("the run wasn't evicted: %+v", plain)
	}
	if plain.bytes > lookups*2*int64(os.Getpagesize()) {
		t.Errorf("%d lookups cost %+v", lookups, plain)
	}
	await.True(t, "the store notices the disk reads", func() bool {
		measureCold(t, r, lookUp)
		return e.WantsPrefetch() && b.ReadWait() > 0
	})
	announced := measureCold(t, r, func() {
		e.Prefetch(keys)
		lookUp()
	})
	t.Logf("lookups: %+v, after Prefetch: %+v", plain, announced)
	if announced.bytes > 2*plain.bytes || announced.faults > plain.faults/2 {
		t.Error("Prefetch doesn't read the right pages")
	}
	for _, reverse := range []bool{false, true} {
		cost := measureCold(t, r, func() { must(t, e.Scan(nil, nil, reverse, func(_, _ []byte) bool { return true })) })
		if cost.faults > r.size()/(32<<10) {
			t.Errorf("a scan (reverse: %v) of %d bytes costs %+v", reverse, r.size(), cost)
		}
	}
	restart := measureCold(t, r, func() {
		must(t, e.Close())
		e = openStore(t, b)
	})
	if restart.bytes > r.size()/20 {
		t.Errorf("opening %d bytes costs %+v", r.size(), restart)
	}
}
