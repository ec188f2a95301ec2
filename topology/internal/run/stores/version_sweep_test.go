package stores

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
)

// engineStore writes to an engine without a cache.
type engineStore struct{ state.Engine }

func (s engineStore) apply(write func(*state.Batch)) error {
	var b state.Batch
	write(&b)
	return s.Apply(&b)
}

func (s engineStore) Put(key, value []byte, _ int64) error {
	return s.apply(func(b *state.Batch) { b.Put(key, value) })
}

func (s engineStore) Delete(key []byte, _ int64) error {
	return s.apply(func(b *state.Batch) { b.Delete(key) })
}

func (s engineStore) DeleteBefore(bound []byte) error {
	return s.apply(func(b *state.Batch) { b.DeleteBefore(bound) })
}

// asOf returns the value of a key at a time, or "".
func (s engineStore) asOf(t *testing.T, key string, at int64) (value string, from int64) {
	t.Helper()
	from = -1
	_, err := statekey.VersionAsOf(s, []byte(key), at, func(time int64, row []byte) {
		value = string(row[1:])
		from = time
	})
	if err != nil {
		t.Fatal(err)
	}
	return value, from
}

func (s engineStore) rows(t *testing.T) (rows int) {
	t.Helper()
	if err := s.Scan(nil, nil, false, func(_, _ []byte) bool { rows++; return true }); err != nil {
		t.Fatal(err)
	}
	return rows
}

func newEngineStore(t *testing.T) engineStore {
	t.Helper()
	engine, err := memory.New().Open(context.Background(), "0_0", state.Spec{Name: "s"})
	if err != nil {
		t.Fatal(err)
	}
	return engineStore{engine}
}

// Sweeps of any size and horizon keep all versions that queries can find. After a complete round
// all others are gone.
func TestSweepKeepsWhatCanBeAskedFor(t *testing.T) {
	for seed := range slow.Size[uint64](30, 200) {
		random := rand.New(rand.NewPCG(seed, 3))
		store := newEngineStore(t)
		sweeper := versionSweeper{store: store}
		if err := store.Put(statekey.VersionClockKey(), []byte("mark"), 0); err != nil {
			t.Fatal(err)
		}
		keys := []string{"", "a", "a\x00", "b"}[:1+random.IntN(4)]
		horizon := int64(0)
		for range 60 {
			for range random.IntN(6) {
				row := []byte{removedVersion}
				if random.IntN(2) == 0 {
					row = fmt.Appendf([]byte{valueVersion}, "v%d", random.IntN(1000))
				}
				key := statekey.VersionKey(nil, []byte(keys[random.IntN(len(keys))]), horizon+int64(random.IntN(12)))
				if err := store.Put(key, row, 0); err != nil {
					t.Fatal(err)
				}
			}
			horizon += int64(random.IntN(4))
			want := map[string]string{}
			for _, key := range keys {
				for at := horizon; at < horizon+16; at++ {
					want[fmt.Sprint(key, at)], _ = store.asOf(t, key, at)
				}
			}
			if _, err := sweeper.chunk(2+random.IntN(6), horizon); err != nil {
				t.Fatal(err)
			}
			for _, key := range sweeper.dead {
				if err := store.Delete(key, 0); err != nil {
					t.Fatal(err)
				}
			}
			for _, key := range keys {
				for at := horizon; at < horizon+16; at++ {
					if got, _ := store.asOf(t, key, at); got != want[fmt.Sprint(key, at)] {
						t.Fatalf("seed %d: %q as of %d is %q, was %q, at horizon %d", seed, key, at, got, want[fmt.Sprint(key, at)], horizon)
					}
				}
			}
		}
		// In the end each key has only its latest version, or none if that is a removal.
		left := 1
		for _, key := range keys {
			if value, from := store.asOf(t, key, math.MaxInt64); from >= 0 && value != "" {
				left++
			}
		}
		for range 500 {
			if _, err := sweeper.chunk(2, horizon+100); err != nil {
				t.Fatal(err)
			}
			for _, key := range sweeper.dead {
				if err := store.Delete(key, 0); err != nil {
					t.Fatal(err)
				}
			}
		}
		if rows := store.rows(t); rows != left {
			t.Fatalf("seed %d: %d rows are left, want %d", seed, rows, left)
		}
	}
}
