package rowtable

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const deleted = "(deleted)"

func text(r Row) string {
	if r.Deleted {
		return deleted
	}
	return string(r.Value())
}

// machine compares a table with a map.
type machine struct {
	table  *Table
	model  map[string]string
	saved  map[uint64][]byte
	writes int
}

func drawKey(t *rapid.T) string { return rapid.StringMatching(`[a-e]{0,3}`).Draw(t, "key") }

func (m *machine) Put(t *rapid.T) {
	for range rapid.IntRange(1, 20).Draw(t, "rows") {
		m.writes++
		size := rapid.SampledFrom([]int{1, 1, 0, 200, SegmentBytes / 2, SegmentBytes + 1}).Draw(t, "size")
		key, value := drawKey(t), strings.Repeat(fmt.Sprint(m.writes%10), size)
		m.table.Put([]byte(key), []byte(value))
		m.model[key] = value
	}
}

func (m *machine) Delete(t *rapid.T) {
	key := drawKey(t)
	m.table.Delete([]byte(key))
	m.model[key] = deleted
}

func (m *machine) DeleteBefore(t *rapid.T) {
	bound := drawKey(t)
	m.table.DeleteBefore([]byte(bound))
	for key := range m.model {
		if key < bound {
			m.model[key] = deleted
		}
	}
}

func (m *machine) Forget(t *rapid.T) {
	key := drawKey(t)
	m.table.Forget([]byte(key))
	delete(m.model, key)
}

func (m *machine) ForgetBefore(t *rapid.T) {
	bound := drawKey(t)
	m.table.ForgetBefore([]byte(bound))
	maps.DeleteFunc(m.model, func(key, _ string) bool { return key < bound })
}

func (m *machine) Drop(t *rapid.T) {
	n := rapid.IntRange(1, 5).Draw(t, "segments")
	keep := rapid.Bool().Draw(t, "keep")
	var oldest, sorted []string
	for r := range m.table.Oldest(n) {
		oldest = append(oldest, string(r.Key()))
		if !keep {
			delete(m.model, string(r.Key()))
		}
	}
	rows := m.table.Sorted(n)
	for r := range rows {
		sorted = append(sorted, string(r.Key()))
	}
	slices.Sort(oldest)
	if !slices.Equal(sorted, oldest) {
		t.Fatalf("Sorted returns %q, want %q", sorted, oldest)
	}
	m.table.Drop(n, keep)
}

// Restore copies each segment only once, as a store does.
func (m *machine) Restore(t *rapid.T) {
	m.table.Seal()
	first, next := m.table.Segments()
	restored := new(Table)
	restored.StartAt(first)
	for n := first; n < next; n++ {
		if m.saved[n] == nil {
			m.saved[n] = bytes.Clone(m.table.Segment(n))
		}
		if err := restored.Restore(m.saved[n]); err != nil {
			t.Fatal(err)
		}
	}
	if restored.Garbage() != m.table.Garbage() {
		t.Fatalf("%d bytes of garbage, %d after a restore", m.table.Garbage(), restored.Garbage())
	}
	if rapid.Bool().Draw(t, "continue with the copy") {
		m.table = restored
	}
}

// Range checks that writes do not change a snapshot.
func (m *machine) Range(t *rapid.T) {
	from := drawKey(t)
	to := drawKey(t)
	reverse := rapid.Bool().Draw(t, "reverse")
	r := m.table.Range([]byte(from), []byte(to), reverse)
	before := maps.Clone(m.model)
	defer r.Close()
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(before)), func(key string) bool { return key < from || key >= to })
	if reverse {
		slices.Reverse(keys)
	}
	writeAt := rapid.IntRange(0, len(keys)).Draw(t, "rows before the writes")
	for i, key := range keys {
		if i == writeAt {
			for _, write := range rapid.Permutation([]func(*rapid.T){m.Put, m.Drop, m.Forget, m.ForgetBefore}).Draw(t, "writes") {
				write(t)
			}
		}
		if row, ok := r.Next(); !ok || string(row.Key()) != key || text(row) != before[key] {
			t.Fatalf("got %q=%.10q, want %q=%.10q", row.Key(), text(row), key, before[key])
		}
	}
	if row, ok := r.Next(); ok {
		t.Fatalf("unexpected key %q", row.Key())
	}
}

func (m *machine) Check(t *rapid.T) {
	if n := len(slices.Collect(m.table.All())); n != len(m.model) || m.table.Len() != n {
		t.Fatalf("%d rows, length %d, want %d", n, m.table.Len(), len(m.model))
	}
	for key, want := range m.model {
		if r, ok := m.table.Get([]byte(key)); !ok || text(r) != want {
			t.Fatalf("%q = %.10q, %v, want %.10q", key, text(r), ok, want)
		}
	}
}

func TestTableEqualsAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &machine{table: new(Table), model: map[string]string{}, saved: map[uint64][]byte{}}
		m.table.StartAt(segmentMask - 3) // the numbers in the slots wrap around
		t.Repeat(rapid.StateMachineActions(m))
	})
}

// The model above has too few keys to fill several chunks and pages.
func TestOrderOfManyKeys(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	draw := func() []byte { return fmt.Append(nil, random.IntN(5000)) }
	table := new(Table)
	model := map[string]bool{}
	for round := range 60 {
		for range 500 {
			key := draw()
			if random.IntN(3) < round/20 { // the table grows, and then it shrinks
				table.Forget(key)
				delete(model, string(key))
			} else {
				table.Put(key, key)
				model[string(key)] = true
			}
		}
		if round%10 == 5 {
			bound := draw()
			table.ForgetBefore(bound)
			maps.DeleteFunc(model, func(key string, _ bool) bool { return key < string(bound) })
		}
		from := draw()
		to := [][]byte{nil, draw()}[round/2%2]
		reverse := round%2 == 0
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(key string) bool { return key < string(from) || (to != nil && key >= string(to)) })
		var got []string
		r := table.Range(from, to, reverse)
		for row, ok := r.Next(); ok; row, ok = r.Next() {
			got = append(got, string(row.Value()))
		}
		r.Close()
		if reverse {
			slices.Reverse(got)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("round %d: %d keys in [%s, %s), want %d", round, len(got), from, to, len(want))
		}
	}
	table.ForgetBefore([]byte("z"))
	if table.order.bytes != 0 || len(table.attached) > 0 {
		t.Errorf("%d bytes and %d ranges remain", table.order.bytes, len(table.attached))
	}
}

func FuzzRestore(f *testing.F) {
	f.Add([]byte("\x00\x01\x01kv\x01\x01\x00k"))
	f.Add([]byte("\x00\xff"))
	f.Fuzz(func(t *testing.T, segment []byte) {
		var table Table
		if table.Restore(segment) != nil {
			return
		}
		table.Drop(1, false)
		if table.Bytes() != 0 {
			t.Fatalf("%d bytes remain", table.Bytes())
		}
	})
}

// The keys have common beginnings of many lengths, and some differ only in the number of zeros at their end.
func TestSortedWithSimilarKeys(t *testing.T) {
	var table Table
	var want, got []string
	for n := range 3000 {
		key := strings.Repeat("k", n%10*9) + []string{"", "a", "\xff"}[n/10%3] + strings.Repeat("\x00", n*37%3000/30)
		if _, found := table.Get([]byte(key)); !found {
			want = append(want, key)
		}
		table.Put([]byte(key), nil)
	}
	rows := table.Sorted(math.MaxInt)
	for r := range rows {
		got = append(got, string(r.Key()))
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("%d of %d keys, sorted: %v", len(got), len(want), slices.IsSorted(got))
	}
}

func BenchmarkUpdateOfThreeMillionKeys(b *testing.B) {
	const keys = 3_000_000
	var table Table
	key, value := make([]byte, 12), make([]byte, 16)
	put := func(i int) {
		binary.BigEndian.PutUint64(key, uint64(i%keys))
		table.Put(key, value)
	}
	for i := range keys {
		put(i)
	}
	for i := 0; b.Loop(); i++ {
		put(i * 7919)
	}
	b.ReportMetric(float64(table.Bytes()>>20), "MiB")
}
