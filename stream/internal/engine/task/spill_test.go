package task

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// fill adds n records to a sorter, checks its memory, and returns copies of the entries in sorted order.
func fill(t *testing.T, s *sorter, n int64, timeOf func(offset int64) int64) (want []entry, err error) {
	for offset := range n {
		record := plan.Record{Offset: offset, Timestamp: offset % 7, Value: fmt.Append([]byte{}, offset)[:offset%2]}
		if offset%3 == 0 {
			record.Key = []byte("key")
			record.Headers = []plan.Header{{Key: "null"}, {Key: "h", Value: []byte("v")}}
		}
		turn := plan.Turn{Time: timeOf(offset), Rank: 2, Partition: plan.HandedOver, Offset: offset % 5, Path: "path"[:offset%4]}
		before := watermark.Input{PartitionTime: watermark.NoRecords, Promise: offset, Disorder: 9, Behind: offset%2 == 0}
		e := newEntry(&record, checkpoint.SortKey{Turn: turn, Offset: offset}, plan.Exempt, restartPoint{offset, turn.Time, before})
		want = append(want, *e)
		if err := s.add(e); err != nil {
			return nil, err
		}
		if s.bytes > s.memory.limit {
			t.Fatalf("the sorter has %d bytes, want at most %d", s.bytes, s.memory.limit)
		}
	}
	slices.SortFunc(want, func(a, b entry) int { return a.key.Compare(&b.key) })
	return want, nil
}

// expectEntries empties a sorter, and checks its earliest record, its oldest record and its memory at each step.
func expectEntries(t *testing.T, s *sorter, want []entry) {
	wantOldest := make([]restartPoint, len(want))
	for i, e := range slices.Backward(want) {
		wantOldest[i] = e.oldest
		if i+1 < len(want) && wantOldest[i+1].offset < e.key.Offset {
			wantOldest[i] = wantOldest[i+1]
		}
	}
	for i := range want {
		got := *s.earliest()
		got.offsetIndex = 0
		got.next = nil
		oldest, _ := s.oldest()
		if !reflect.DeepEqual(got, want[i]) || *oldest != wantOldest[i] || s.bytes > s.memory.limit {
			t.Fatalf("record %d is %+v, the oldest %+v, with %d bytes; want %+v and %+v", i, got, oldest, s.bytes, want[i], wantOldest[i])
		}
		if err := s.removeEarliest(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSpilledRecordsComeBackInOrderAtLinearCost(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for name, timeOf := range map[string]func(offset int64) int64{
		"in order":          func(offset int64) int64 { return offset },
		"four speeds":       func(offset int64) int64 { return offset * (1 + offset%4) },
		"backwards":         func(offset int64) int64 { return 1e6 - offset },
		"without any order": func(int64) int64 { return random.Int64N(1e6) },
	} {
		var written []int64
		for _, n := range []int64{5000, 20_000} {
			spill := &MemorySpill{}
			s := &sorter{memory: sortMemory{limit: 64 << 10, spill: spill}}
			want, err := fill(t, s, n, timeOf)
			if err != nil {
				t.Fatal(err)
			}
			expectEntries(t, s, want)
			if len(s.byTurn)+len(spill.blocks)+s.bytes != 0 {
				t.Errorf("%s: %d entries, %d blocks and %d bytes are left", name, len(s.byTurn), len(spill.blocks), s.bytes)
			}
			written = append(written, spill.Written/n)
		}
		t.Logf("%s: bytes for each record: %v", name, written)
		if written[1] > 2*written[0] {
			t.Errorf("%s: want at most one more pass for four times the backlog", name)
		}
	}
}

func TestSorterMergesBatchesInsteadOfRecords(t *testing.T) {
	const batches, each = 8, 100
	s := &sorter{memory: sortMemory{limit: 1 << 20}}
	want, err := fill(t, s, batches*each, func(offset int64) int64 { return offset % each })
	if err != nil {
		t.Fatal(err)
	}
	if len(s.byTurn) != batches {
		t.Errorf("the heap has %d entries, want one for each of the %d batches", len(s.byTurn), batches)
	}
	expectEntries(t, s, want)
}

type fullSpill struct{ MemorySpill }

func (*fullSpill) Put([]byte) (int64, error) { return 0, state.ErrNoSpace }

func TestSorterReturnsTheErrorOfItsSpill(t *testing.T) {
	s := &sorter{memory: sortMemory{limit: 4 << 10, spill: &fullSpill{}}}
	if _, err := fill(t, s, 100, func(offset int64) int64 { return offset }); !errors.Is(err, state.ErrNoSpace) {
		t.Errorf("the error is %v", err)
	}
}

func TestTruncatedBlockIsAnError(t *testing.T) {
	record := plan.Record{Key: []byte("key"), Headers: []plan.Header{{Key: "h", Value: []byte("v")}}}
	block := new(blockEncoder).encode([]*entry{newEntry(&record, checkpoint.SortKey{}, plan.Read, restartPoint{})})
	for n := 1; n < len(block); n++ {
		if err := decodeBlock(block[:n], func(*entry) {}); !errors.Is(err, state.ErrDamaged) {
			t.Errorf("with %d of %d bytes, the error is %v", n, len(block), err)
		}
	}
}
