package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path"
	"reflect"
	"slices"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// logOfSegments returns a synced log of a directory with several segments and leader epochs.
func logOfSegments(t *testing.T, disk vfs.FS) (*Directory, *Log) {
	t.Helper()
	d := mustOpenDirectory(t, disk)
	l := mustLog(t, d, "orders", 0, 1)
	for i := range 30 {
		l.AssignEpoch(int32(1 + i/10))
		if _, err := l.Append(batchOf(2, 200, "order"), int32(1+i/10)); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Sync(); err != nil || len(l.segments) < 4 {
		t.Fatalf("%d segments, %v", len(l.segments), err)
	}
	return d, l
}

func TestLostSegmentsAreNoticed(t *testing.T) {
	disk := vfs.NewMem()
	d, l := logOfSegments(t, disk)
	var full []string
	for _, s := range l.segments[:len(l.segments)-1] {
		full = append(full, s.file.name())
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	reopen := func(disk vfs.FS) *Log { return mustLog(t, mustOpenDirectory(t, disk), "orders", 0, 1) }
	if lost := reopen(disk.Kill()).LostSegment(); lost != nil {
		t.Fatalf("an intact log reports %v", lost)
	}
	for _, name := range full {
		for _, missing := range []bool{true, false} {
			damaged := disk.Kill()
			if !missing {
				truncateFile(t, damaged, name, 0)
			} else if err := damaged.Remove(name); err != nil {
				t.Fatal(err)
			}
			again := reopen(damaged)
			if lost := again.LostSegment(); lost == nil || lost.File != name {
				t.Fatalf("%s, missing %v: the log reports %v", name, missing, lost)
			}
			if reopen(damaged.Kill()).LostSegment() == nil {
				t.Errorf("%s, missing %v: a restart forgets the loss", name, missing)
			}
			if err := again.AcceptLoss(); err != nil || reopen(damaged.Kill()).LostSegment() != nil {
				t.Errorf("%s, missing %v: the loss was not accepted: %v", name, missing, err)
			}
		}
	}
}

func TestLostEpochsAreReadFromTheBatches(t *testing.T) {
	disk := vfs.NewMem()
	d, l := logOfSegments(t, disk)
	want := slices.Clone(l.epochs.entries)
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if err := disk.Remove(l.path("leader-epoch-checkpoint")); err != nil {
		t.Fatal(err)
	}
	if got := mustLog(t, mustOpenDirectory(t, disk), "orders", 0, 1).epochs.entries; len(want) != 3 || !reflect.DeepEqual(got, want) {
		t.Errorf("the epochs are %v, want %v", got, want)
	}
}

func TestHighWatermarksAreStored(t *testing.T) {
	disk := vfs.NewMem()
	d := mustOpenDirectory(t, disk)
	want := []Committed{{LogID{"orders", 0, [16]byte{1}}, 12}, {LogID{"orders", 1, [16]byte{1}}, 7}}
	if err := d.WriteCommitted(want); err != nil {
		t.Fatal(err)
	}
	name := path.Join("data", committedName)
	for at := range fileSize(t, disk, name) {
		damaged := disk.Kill()
		flipBit(t, damaged, name, at, int(at%8))
		if got := mustOpenDirectory(t, damaged).ReadCommitted(); len(got) > len(want) || !slices.Equal(got, want[:len(got)]) {
			t.Errorf("with a flipped bit in byte %d, the high watermarks are %v", at, got)
		}
	}
	if got := mustOpenDirectory(t, disk.Kill()).ReadCommitted(); !slices.Equal(got, want) {
		t.Errorf("the high watermarks are %v, want %v", got, want)
	}
}

// Wherever the power fails, each batch is in the log or in the directory for truncated records.
func TestTruncationKeepsTheRecordsAcrossCrashes(t *testing.T) {
	for name, cut := range map[string]func(*Log) (string, error){
		"truncate": func(l *Log) (string, error) { return l.TruncateAndKeep(22) },
		"reset":    func(l *Log) (string, error) { return l.ResetAndKeep(0) },
	} {
		disk := vfs.NewMem()
		random := rand.New(rand.NewPCG(1, 2))
		var want []byte // nil until the log is written
		_, l := logOfSegments(t, vfs.NewFaulty(disk, func(o vfs.Operation) error {
			if want != nil && o.Mutates() {
				for _, r := range []*rand.Rand{nil, random, random} {
					wantBatches(t, name+" before "+o.Path, disk.Crash(r), want)
				}
			}
			return nil
		}))
		want = readAll(t, l)
		if _, err := cut(l); err != nil || l.EndOffset() > 22 {
			t.Fatalf("%s: the log ends at %d, %v", name, l.EndOffset(), err)
		}
		wantBatches(t, name, disk.Crash(nil), want)
	}
}

// wantBatches checks that each batch is in the log or among the truncated ones.
func wantBatches(t *testing.T, when string, disk vfs.FS, want []byte) {
	t.Helper()
	d := mustOpenDirectory(t, disk)
	found := readAll(t, mustLog(t, d, "orders", 0, 1))
	kept, _ := d.Truncated()
	for _, k := range kept {
		files, _ := disk.List(k.Dir)
		for _, file := range files {
			data, _ := vfs.ReadFile(disk, path.Join(k.Dir, file))
			found = append(found, data...)
		}
	}
	for b := record.Find(want); b.Batch != nil; b = record.Find(b.Rest) {
		if !bytes.Contains(found, b.Batch) {
			t.Fatalf("%s: the batch at offset %d is gone", when, b.Batch.BaseOffset())
		}
	}
}

// The checksum of a batch does not cover its base offset. A consumer jumped to the one that a flipped bit had made.
func TestReadFindsABatchWithAnotherBaseOffset(t *testing.T) {
	size := int64(len(batchOf(2, 200, "order")))
	for batch := range int64(30) {
		for _, bit := range []int{0, 1, 3, 20} {
			disk := vfs.NewMem()
			_, l := logOfSegments(t, disk)
			s := l.segments[l.segmentOf(2*batch)]
			flipBit(t, disk, s.file.name(), (batch-s.base/2)*size+int64(7-bit/8), bit%8)
			var err error
			for offset := int64(0); offset < 60 && err == nil; offset += 2 {
				var data []byte
				if data, err = l.Read(nil, offset, 60, 1, true); err == nil && (len(data) == 0 || record.Batch(data).BaseOffset() != offset) {
					t.Fatalf("bit %d of batch %d: the read at offset %d returns %d bytes with other offsets", bit, batch, offset, len(data))
				}
			}
			if !errors.Is(err, ErrDamaged) {
				t.Fatalf("bit %d of batch %d: %v", bit, batch, err)
			}
		}
	}
}
