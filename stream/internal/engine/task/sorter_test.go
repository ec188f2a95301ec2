package task

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/varint"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// entryAt returns the entry of a record. Its other fields vary with the offset, and include null and empty values.
func entryAt(offset, time int64) entry {
	record := plan.Record{Offset: offset, Timestamp: offset % 7, Value: fmt.Append([]byte{}, offset)[:offset%2]}
	if offset%3 == 0 {
		record.Key = fmt.Append(nil, "key", offset)
		record.Headers = []plan.Header{{Key: "null"}, {Key: fmt.Sprint("h", offset%2), Value: []byte("v")}}
	}
	turn := plan.Turn{Time: time, Rank: 2, Partition: plan.HandedOver, Offset: offset % 5, Path: "path"[:offset%4]}
	oldest := restartPoint{offset: offset}
	if offset%11 != 0 {
		before := watermark.Input{PartitionTime: watermark.NoRecords, Promise: offset, Firm: offset%5 - 1, Disorder: 9, Behind: offset%2 == 0}
		oldest.clock = restartClock{time: time, before: before}
	}
	return entry{key: checkpoint.SortKey{Turn: turn, Offset: offset}, oldest: oldest, record: [1]plan.Record{record}, origin: plan.Exempt}
}

// checkedSorter compares a sorter with a model, which is two sorted lists of the waiting entries.
type checkedSorter struct {
	sorter
	t               *testing.T
	spill           MemorySpill
	byKey, byOffset []*entry
	// mostBytes is the sorter's highest memory after any step.
	mostBytes int
}

func newCheckedSorter(t *testing.T, limit int) *checkedSorter {
	s := &checkedSorter{t: t}
	s.memory = sortMemory{limit: limit, spill: &s.spill}
	return s
}

func (s *checkedSorter) mustAdd(e entry) {
	borrowed := e
	borrowed.record[0] = plan.CloneRecord(e.record[0])
	if err := s.add(&borrowed); err != nil {
		s.t.Fatal(err)
	}
	clear(borrowed.record[0].Key) // as when the fetcher reuses its memory
	clear(borrowed.record[0].Value)
	clear(borrowed.record[0].Headers)

	i, _ := slices.BinarySearchFunc(s.byKey, &e, func(a, b *entry) int { return a.key.Compare(&b.key) })
	s.byKey = slices.Insert(s.byKey, i, &e)
	s.byOffset = append(s.byOffset, &e)
	s.check()
}

func (s *checkedSorter) mustRemove() {
	if err := s.removeEarliest(); err != nil {
		s.t.Fatal(err)
	}
	i, _ := slices.BinarySearchFunc(s.byOffset, s.byKey[0], func(a, b *entry) int { return int(a.key.Offset - b.key.Offset) })
	s.byOffset = slices.Delete(s.byOffset, i, i+1)
	s.byKey = s.byKey[1:]
	s.check()
}

func (s *checkedSorter) removeAll() {
	for len(s.byKey) > 0 {
		s.mustRemove()
	}
}

func (s *checkedSorter) check() {
	s.mostBytes = max(s.mostBytes, s.bytes)
	if len(s.byKey) == 0 {
		if !s.isEmpty() || s.bytes != 0 || len(s.spill.blocks) > 0 {
			s.t.Fatalf("%d chains, %d blocks and %d bytes are left", len(s.chains), len(s.spill.blocks), s.bytes)
		}
		return
	}
	got, want := s.earliest(), s.byKey[0]
	if got.isBlock || got.key != want.key || got.origin != want.origin || !reflect.DeepEqual(got.record, want.record) {
		s.t.Fatalf("the earliest entry is %+v, want %+v", got, want)
	}
	if oldest, _ := s.oldest(); *oldest != s.byOffset[0].oldest {
		s.t.Fatalf("the oldest record is %+v, want %+v", oldest, s.byOffset[0].oldest)
	}
}

// timeOrders returns functions that give each offset its time.
func timeOrders(random *rand.Rand) map[string]func(offset int64) int64 {
	return map[string]func(offset int64) int64{
		"in order":          func(offset int64) int64 { return offset },
		"four speeds":       func(offset int64) int64 { return offset * (1 + offset%4) },
		"batches":           func(offset int64) int64 { return offset * (1 + offset/50%4) },
		"nearly in order":   func(offset int64) int64 { return offset + random.Int64N(20) },
		"ties":              func(int64) int64 { return plan.NoTime + random.Int64N(3) },
		"backwards":         func(offset int64) int64 { return math.MaxInt64 - offset },
		"without any order": func(int64) int64 { return random.Int64N(1e6) },
	}
}

// The sorters take turns, so that each reuses the buffers that the others have released.
func TestSorterAgreesWithItsModel(t *testing.T) {
	slow.Extra(t)
	limits := []int{0, 1, 400, 3000, 20_000}
	for name := range timeOrders(nil) {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 2))
			timeOf := timeOrders(random)[name]
			var sorters []*checkedSorter
			for _, limit := range limits {
				sorters = append(sorters, newCheckedSorter(t, limit))
			}
			for offset := range int64(10_000) {
				s := sorters[offset/20%int64(len(sorters))]
				e := entryAt(offset, timeOf(offset))
				if random.IntN(100) == 0 {
					e.record[0].Value = bytes.Repeat([]byte{byte(offset)}, 1<<random.IntN(18))
				}
				s.mustAdd(e)
				if random.IntN(100) == 0 {
					for range random.IntN(len(s.byKey) + 1) {
						s.mustRemove()
					}
				}
			}
			for _, s := range sorters {
				s.removeAll()
				if hasSpilled := s.spill.Written > 0; hasSpilled != (s.memory.limit > 0) {
					t.Errorf("with a limit of %d bytes, the sorter has spilled %d", s.memory.limit, s.spill.Written)
				}
			}
		})
	}
}

func TestSpilledRecordsComeBackInOrderAtLinearCost(t *testing.T) {
	slow.Extra(t)
	const limit = 16 << 10
	for name := range timeOrders(nil) {
		timeOf := timeOrders(rand.New(rand.NewPCG(1, 2)))[name]
		var written []int64
		for _, n := range []int64{5000, 20_000} {
			s := newCheckedSorter(t, limit)
			for offset := range n {
				s.mustAdd(entryAt(offset, timeOf(offset)))
			}
			s.removeAll()
			if s.mostBytes > limit {
				t.Errorf("%s: the sorter had %d bytes, want at most %d", name, s.mostBytes, limit)
			}
			written = append(written, s.spill.Written/n)
		}
		t.Logf("%s: bytes for each record: %v", name, written)
		if written[1] > 2*written[0] {
			t.Errorf("%s: want at most one more pass for four times the backlog", name)
		}
	}
}

func TestLargeRecordDoesNotCauseAWriteForEachLaterOne(t *testing.T) {
	const limit, records = 64 << 10, 2000
	for _, large := range []int64{0, 100} {
		s := newCheckedSorter(t, limit)
		for offset := range int64(records) {
			e := entryAt(offset, offset)
			e.record[0].Value = make([]byte, 100)
			if offset == large {
				e.record[0].Value = make([]byte, limit)
			}
			s.mustAdd(e)
		}
		if blocks := len(s.spill.blocks); blocks > records/20 {
			t.Errorf("with a large record at offset %d, the sorter has spilled %d records in %d blocks", large, records, blocks)
		}
		s.removeAll()
	}
}

func TestSorterMergesBatchesInsteadOfRecords(t *testing.T) {
	const batches, each = 8, 1000
	s := newCheckedSorter(t, 0)
	for offset := range int64(batches * each) {
		s.mustAdd(entryAt(offset, offset%each))
	}
	if len(s.chains) > 10*batches { // a batch's buffers double in size
		t.Errorf("the heap has %d chains, want a few for each of the %d batches", len(s.chains), batches)
	}
	s.removeAll()
}

func TestShortChainsTakeLittleMemory(t *testing.T) {
	const records = 1000
	s := newCheckedSorter(t, 0)
	for offset := range int64(records) {
		s.mustAdd(entryAt(offset, -offset))
	}
	if each := s.bytes / records; each > 512 {
		t.Errorf("a chain of one small record takes %d bytes", each)
	}
	if size := int(reflect.TypeFor[chain]().Size()); size > chainOverhead {
		t.Errorf("a chain has %d bytes, but the sorter counts only %d", size, chainOverhead)
	}
}

func TestSorterAnnouncesEachRecordOnceBeforeItRuns(t *testing.T) {
	const records, announcedUnread = 2000, 100
	s := newCheckedSorter(t, 0)
	announced := map[string]int{}
	for offset := range int64(records) {
		e := entryAt(offset, offset%1000)
		e.record[0].Key = fmt.Append(nil, offset)
		e.isAnnounced = offset < announcedUnread
		if e.isAnnounced {
			announced[string(e.record[0].Key)]++
		}
		s.mustAdd(e)
	}
	for !s.isEmpty() {
		for _, key := range s.chains[0].appendUpcoming(nil) {
			announced[string(key)]++
		}
		if key := s.earliest().record[0].Key; announced[string(key)] != 1 {
			t.Fatalf("the key %s was announced %d times", key, announced[string(key)])
		}
		s.mustRemove()
	}
}

type fullSpill struct{ MemorySpill }

func (*fullSpill) Put([]byte) (int64, error) { return 0, state.ErrNoSpace }

func TestSorterReturnsTheErrorOfItsSpill(t *testing.T) {
	s := &sorter{memory: sortMemory{limit: 4 << 10, spill: &fullSpill{}}}
	var err error
	for offset := int64(0); offset < 100 && err == nil; offset++ {
		err = s.add(new(entryAt(offset, offset)))
	}
	if !errors.Is(err, state.ErrNoSpace) {
		t.Errorf("the error is %v", err)
	}
}

func TestTruncatedBlockIsAnError(t *testing.T) {
	block := varint.AppendField(nil, new(entryAt(3, 0)).pack(nil))
	for n := range block {
		c := chain{packed: block[:n]}
		if err := c.advance(); !errors.Is(err, state.ErrDamaged) {
			t.Errorf("with %d of %d bytes, the error is %v", n, len(block), err)
		}
	}
}
