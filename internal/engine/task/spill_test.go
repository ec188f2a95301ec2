package task

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
	"github.com/leatlog/leat/state"
)

// fill returns a sorter with n records, and their entries in the order of their turns. It checks the memory.
func fill(t *testing.T, r *room, n int64, timeOf func(offset int64) int64) (s *sorter, want []*waiting) {
	s = newSorter(r, first, 0)
	for offset := range n {
		record := plan.Record{Offset: offset, Timestamp: offset % 7, Value: fmt.Append([]byte{}, offset)[:offset%2]}
		if offset%3 == 0 {
			record.Key, record.Headers = []byte("key"), []plan.Header{{Key: "null"}, {Key: "h", Value: []byte("v")}}
		}
		p := turn{plan.Turn{Time: timeOf(offset), Rank: 2, Partition: plan.HandedOver, Offset: offset % 5, Path: "path"[:offset%4]}, offset}
		w := copyOf(&record, p)
		w.origin, w.oldest = plan.Exempt, age{offset, p.Time, watermark.Input{PartitionTime: watermark.NoRecords, Promise: offset, Disorder: 9, Behind: offset%2 == 0}}
		if s.take(&record, p, w.origin, w.oldest.before); s.bytes > r.limit && r.err == nil {
			t.Fatalf("the sorter has %d bytes, want at most %d", s.bytes, r.limit)
		}
		want = append(want, w)
	}
	slices.SortFunc(want, func(a, b *waiting) int { return a.compare(&b.turn) })
	return s, want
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
			s, want := fill(t, &room{limit: 64 << 10, spill: spill}, n, timeOf)
			oldest := make([]age, n) // of the records from this place on
			for i, w := range slices.Backward(want) {
				if oldest[i] = w.oldest; i+1 < len(want) && oldest[i+1].offset < w.offset {
					oldest[i] = oldest[i+1]
				}
			}
			for i, w := range want {
				got := *s.heap[0]
				if got.index = 0; !reflect.DeepEqual(&got, w) || s.ages[0].oldest != oldest[i] || s.bytes > s.room.limit {
					t.Fatalf("%s: record %d is %+v, the oldest %+v, with %d bytes; want %+v and %+v", name, i, got, s.ages[0].oldest, s.bytes, w, oldest[i])
				}
				s.release()
			}
			if len(s.heap)+len(spill.blocks)+s.bytes != 0 {
				t.Errorf("%s: %d entries, %d blocks and %d bytes are left", name, len(s.heap), len(spill.blocks), s.bytes)
			}
			written = append(written, spill.Written/n)
		}
		if t.Logf("%s: bytes for each record: %v", name, written); written[1] > 2*written[0] {
			t.Errorf("%s: want at most one more pass for four times the backlog", name)
		}
	}
}

type fullSpill struct{ MemorySpill }

func (*fullSpill) Put([]byte) (int64, error) { return 0, state.ErrNoSpace }

func TestSorterKeepsTheErrorOfItsSpill(t *testing.T) {
	r := &room{limit: 4 << 10, spill: &fullSpill{}}
	if fill(t, r, 100, func(offset int64) int64 { return offset }); !errors.Is(r.err, state.ErrNoSpace) {
		t.Errorf("the error is %v", r.err)
	}
}
