package badger

import (
	"encoding/binary"
	"math/rand/v2"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
)

// These benchmarks use one of four stores of an app with a budget of 512 MiB. Each takes several seconds:
//
//	go test ./state/badger -run '^$' -bench Large -benchtime 1x
const (
	largeBudget = 512 << 20 / 5 * 2 / 4
	largeKeys   = 2_000_000
	// commitRows and checkpointRows are about what a busy store gets in 100 ms and in 30 s.
	commitRows, checkpointRows = 4000, 1_000_000
)

func openLarge(b *testing.B, spec state.Spec) state.Engine {
	backend, err := New(Config{Dir: b.TempDir(), MemoryBytes: largeBudget})
	must(b, err)
	b.Cleanup(func() { must(b, backend.Close()) })
	return storetest.OpenTask(b, backend, "0_0", spec)
}

func largeKey(dst []byte, n int) []byte {
	return strconv.AppendUint(dst, uint64(n)*0x9e3779b97f4a7c15, 36)
}

// measureRows calls row for each of n rows, and passes the batches to write. It reports the CPU time of the process and
// the bytes that it has written to disk.
func measureRows(b *testing.B, name string, n int, e state.Engine, write func(*state.Batch) error, row func(int, *state.Batch)) {
	var before, after syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &before))
	var batch state.Batch
	for i := 1; i <= n; i++ {
		row(i-1, &batch)
		if i%commitRows == 0 || i == n {
			must(b, write(&batch))
			batch.Reset()
		}
		if (i%checkpointRows == 0 && name != "restore") || i == n {
			must(b, e.Checkpoint(state.Position{Offset: int64(i)}))
		}
	}
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &after))
	cpu := time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
	b.ReportMetric(float64(cpu)/float64(n), name+"-cpu-ns/row")
	b.ReportMetric(float64(after.Oublock-before.Oublock)*512/float64(n), name+"-written-B/row")
}

// BenchmarkLargeTable reads and writes new keys, and then random ones.
func BenchmarkLargeTable(b *testing.B) {
	for b.Loop() {
		e := openLarge(b, storetest.Spec)
		random := rand.New(rand.NewPCG(1, 1))
		key, value := []byte(nil), make([]byte, 108)
		update := func(n int, exists bool, batch *state.Batch) {
			key = largeKey(key[:0], n)
			if _, found, err := e.Get(value[:0], key); err != nil || found != exists {
				b.Fatal(n, found, err)
			}
			batch.Put(key, value)
		}
		measureRows(b, "grow", largeKeys, e, e.Apply, func(n int, batch *state.Batch) { update(n, false, batch) })
		measureRows(b, "update", largeKeys, e, e.Apply, func(_ int, batch *state.Batch) { update(random.IntN(largeKeys), true, batch) })
	}
}

func BenchmarkLargeRestore(b *testing.B) {
	for b.Loop() {
		e := openLarge(b, storetest.Spec)
		var key []byte
		value := make([]byte, 108)
		measureRows(b, "restore", largeKeys, e, e.Load, func(n int, batch *state.Batch) {
			key = largeKey(key[:0], n)
			batch.Put(key, value)
		})
	}
}

// BenchmarkLargeJoin uses a store as a join of streams does. Each record looks for partners in the last five windows, and
// nine windows are kept, which is four times the budget.
func BenchmarkLargeJoin(b *testing.B) {
	const windowRows = 37_500
	for b.Loop() {
		e := openLarge(b, state.Spec{Name: "join", Kind: state.Window, WindowSize: time.Second, Retention: time.Minute})
		key, value := []byte(nil), make([]byte, 640)
		measureRows(b, "join", 20*windowRows, e, e.Apply, func(n int, batch *state.Batch) {
			window := uint64(10 + n/windowRows)
			if n%windowRows == 0 {
				batch.DeleteBefore(binary.BigEndian.AppendUint64(nil, window-9))
				batch.Put([]byte{0xff}, value[:8]) // the metadata row with the time of the operator
			}
			for w := window - 4; w <= window; w++ {
				key = largeKey(binary.BigEndian.AppendUint64(key[:0], w), n)
				if _, found, err := e.Get(nil, key); err != nil || found {
					b.Fatal(n, found, err)
				}
			}
			batch.Put(key, value)
		})
	}
}

// BenchmarkLargeShortScans reads three rows from a random key on, as versioned tables and entities do.
func BenchmarkLargeShortScans(b *testing.B) {
	for b.Loop() {
		e := openLarge(b, state.Spec{Name: "versions", Kind: state.Versioned, Retention: time.Minute})
		var key []byte
		value := make([]byte, 108)
		measureRows(b, "grow", largeKeys/4, e, e.Apply, func(n int, batch *state.Batch) {
			key = largeKey(key[:0], n)
			batch.Put(key, value)
		})
		measureRows(b, "scan", largeKeys/10, e, e.Apply, func(n int, _ *state.Batch) {
			key = largeKey(key[:0], n)
			rows := 0
			must(b, e.Scan(key, nil, false, func(_, _ []byte) bool {
				rows++
				return rows < 3
			}))
		})
	}
}
