package memory

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/statetest"
)

func TestConformance(t *testing.T) {
	statetest.Run(t, func(*testing.T) state.Backend { return New() })
}

func TestMetamorphic(t *testing.T) {
	slow.Checks(t, 10, 100)
	rapid.Check(t, storetest.Metamorphic(func(*rapid.T) (state.Backend, func()) { return New(), func() {} }, storetest.Volatile))
}

// A writer may modify only data that it created, so earlier snapshots never change.
func TestOldMomentsStayAsTheyWere(t *testing.T) {
	e := storetest.Open(t, New()).(*engine)
	type moment struct {
		tree  *tree
		model storetest.Model
	}
	var moments []moment
	model := storetest.Model{}
	for i := range 300 {
		b := storetest.Build(fmt.Sprintf("%d=%d", i*7919%97, i), fmt.Sprint(i*31%97))
		if i%50 == 49 {
			b.DeleteBefore(fmt.Appendf(nil, "%d", i*13%97))
		}
		if err := e.Apply(b); err != nil {
			t.Fatal(err)
		}
		model.Apply(b)
		copied := storetest.Model{}
		for k, v := range model {
			copied[k] = v
		}
		moments = append(moments, moment{e.tree.Load(), copied})
	}
	for i, m := range moments {
		old := &engine{}
		old.tree.Store(m.tree)
		if difference, _ := storetest.Difference(old, m.model); difference != "" {
			t.Fatalf("moment %d: %s", i, difference)
		}
		var size int64
		for k, v := range m.model {
			size += int64(len(k) + len(v))
		}
		if m.tree.bytes != size {
			t.Fatalf("moment %d: size %d, want %d", i, m.tree.bytes, size)
		}
	}
}

// benchmark runs a function with stores of two sizes. Their keys are in the order of their numbers.
func benchmark(b *testing.B, run func(b *testing.B, e state.Engine, keys [][]byte)) {
	for _, n := range []int{1000, 300_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			e := storetest.Open(b, New())
			keys := make([][]byte, n)
			var batch state.Batch
			for i := range keys {
				keys[i] = fmt.Appendf(nil, "key-%07d", i)
			}
			for i := range keys {
				batch.Put(keys[i*7919%n], keys[i])
			}
			apply(b, e, &batch)
			run(b, e, keys)
		})
	}
}

func apply(b *testing.B, e state.Engine, batch *state.Batch) {
	if err := e.Apply(batch); err != nil {
		b.Fatal(err)
	}
	batch.Reset()
}

func BenchmarkApply(b *testing.B) {
	for _, size := range []int{1, 1000} {
		b.Run(fmt.Sprint("batch=", size), func(b *testing.B) {
			benchmark(b, func(b *testing.B, e state.Engine, keys [][]byte) {
				var batch state.Batch
				for i := 0; b.Loop(); i++ {
					key := keys[i*104729%len(keys)]
					batch.Put(key, key)
					if batch.Len() == size {
						apply(b, e, &batch)
					}
				}
			})
		})
	}
}

// BenchmarkWindows adds the rows of one window after the other, and lets the oldest window expire.
func BenchmarkWindows(b *testing.B) {
	benchmark(b, func(b *testing.B, e state.Engine, keys [][]byte) {
		const rows = 200 // of a window
		var batch state.Batch
		var key []byte
		for i := 0; b.Loop(); i++ {
			key = statekey.WindowKey(key[:0], int64(i/rows), keys[i*7919%rows])
			batch.Put(key, key)
			if batch.Len() == rows {
				batch.DeleteBefore(statekey.WindowKey(key[:0], int64(max(0, i-len(keys))/rows), nil))
				apply(b, e, &batch)
			}
		}
	})
}

func BenchmarkGet(b *testing.B) {
	benchmark(b, func(b *testing.B, e state.Engine, keys [][]byte) {
		var value []byte
		for i, found := 0, false; b.Loop(); i++ {
			if value, found, _ = e.Get(value[:0], keys[i*104729%len(keys)]); !found {
				b.Fatal("a key is missing")
			}
		}
	})
}

func BenchmarkScanOfTenRows(b *testing.B) {
	benchmark(b, func(b *testing.B, e state.Engine, keys [][]byte) {
		visit := func(_, _ []byte) bool { return true }
		for i := 0; b.Loop(); i++ {
			first := i * 104729 % (len(keys) - 10)
			if err := e.Scan(keys[first], keys[first+10], i%2 == 0, visit); err != nil {
				b.Fatal(err)
			}
		}
	})
}
