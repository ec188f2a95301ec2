package storage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// oneSegment returns a log with transactions in a single segment, which is split into pieces of
// 2,000 bytes, and its committed records.
func oneSegment(t *testing.T, before func(vfs.Operation) error) (*cleanRun, []keyed) {
	r := newCleanRun(t, 8, CleanerConfig{})
	r.cfg.Compact = false
	r.cfg.Delete = true
	r.cfg.SegmentBytes = 1 << 20
	r.cfg.SegmentIndexBytes = 1 << 20
	r.cfg.RetentionAge = -1
	d, err := OpenDirectory(testEnv(vfs.NewFaulty(r.mem, before)), "data")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	r.log, err = d.Log(LogID{Topic: "topic", TopicID: [16]byte{1}}, r.cfg)
	if err != nil {
		t.Fatal(err)
	}
	r.fill(5)
	for range slow.Size(45, 100) {
		r.append()
		r.end()
	}
	for len(r.open) > 0 {
		r.end()
	}
	d.Commit([]CommitRequest{{r.log, func(int64, error) {}}}) // the journal has most of the records
	all, err := readCommitted(r.log, r.log.EndOffset())
	if err != nil || r.log.Segments() != 1 {
		t.Fatal(err, r.log.Segments())
	}
	r.cfg.SegmentBytes = 2000
	return r, all
}

// sameFromStart compares a log with the records that it had, from its start on.
func sameFromStart(l *Log, all []keyed) error {
	got, err := readCommitted(l, l.EndOffset())
	if err != nil {
		return err
	}
	if want := slices.DeleteFunc(slices.Clone(all), func(k keyed) bool { return k.offset < l.StartOffset() }); !slices.Equal(got, want) {
		return fmt.Errorf("%d records from offset %d on, want %d", len(got), l.StartOffset(), len(want))
	}
	for v, done := l.Verifier(), false; !done && err == nil; {
		_, done, err = v.Step(1 << 20)
	}
	return errors.Join(err, l.Damaged())
}

func TestReclaimSpaceKeepsWhatRetentionKeeps(t *testing.T) {
	for name, lower := range map[string]func(r *cleanRun) (enough func() bool){
		"retention.bytes": func(r *cleanRun) func() bool {
			r.cfg.RetentionBytes = 5000
			return func() bool { return r.log.Size() >= 5000 && r.log.Size() < 5500 }
		},
		"retention.ms": func(r *cleanRun) func() bool {
			young := r.log.EndOffset()
			r.now = r.now.Add(time.Hour)
			r.cfg.RetentionAge = time.Minute
			mustAppend(t, r.log, batchWithTime(r.now))
			return func() bool { return r.log.StartOffset() == young && r.log.Size() == int64(len(batchWithTime(r.now))) }
		},
		"deleted records": func(r *cleanRun) func() bool {
			if err := r.log.AdvanceStart(r.log.EndOffset()); err != nil {
				t.Fatal(err)
			}
			return func() bool { return r.log.Size() == 0 }
		},
		"nothing is due": func(r *cleanRun) func() bool {
			return func() bool { return r.log.StartOffset() == 0 && r.log.Segments() == 1 }
		},
	} {
		r, _ := oneSegment(t, func(vfs.Operation) error { return nil })
		enough := lower(r)
		all, _ := readCommitted(r.log, r.log.EndOffset())
		size := r.log.Size()
		if err := r.log.SetConfig(r.cfg); err != nil {
			t.Fatal(err)
		}
		if freed, err := r.log.ReclaimSpace(r.now, 0); (freed > 0 && name != "deleted records") || err != nil {
			t.Fatalf("%s: freed %d bytes above the high watermark, %v", name, freed, err)
		}
		if _, err := r.log.ReclaimSpace(r.now, r.log.EndOffset()); err != nil || !enough() {
			t.Errorf("%s: %d of %d bytes are left, from offset %d on: %v", name, r.log.Size(), size, r.log.StartOffset(), err)
		}
		if err := sameFromStart(r.log, all); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func batchWithTime(at time.Time) []byte {
	b := record.NewBuilder(record.CodecNone)
	b.Append(at.UnixMilli(), []byte("key"), []byte("young"), nil)
	return b.Build(nil)
}

// TestCrashWhileReclaimingSpace crashes before every operation, and then reclaims the rest.
func TestCrashWhileReclaimingSpace(t *testing.T) {
	slow.Extra(t)
	var crash func(vfs.Operation)
	r, all := oneSegment(t, func(o vfs.Operation) error {
		if crash != nil && o.Mutates() {
			crash(o)
		}
		return nil
	})
	r.cfg.RetentionBytes = 5000
	if err := r.log.SetConfig(r.cfg); err != nil {
		t.Fatal(err)
	}
	end := r.log.EndOffset()
	crashes := uint64(0)
	crash = func(o vfs.Operation) {
		crashes++
		if crashes%uint64(stride(3, 1)) != 0 {
			return
		}
		for loss, random := range []*rand.Rand{nil, newAll(), rand.New(rand.NewPCG(crashes, 1))} {
			must := func(err error) {
				if err != nil {
					t.Fatalf("before %s of %s, loss %d: %v", o.Kind, o.Path, loss, err)
				}
			}
			d, err := OpenDirectory(testEnv(r.mem.Crash(random)), "data")
			must(err)
			l, err := d.Log(LogID{Topic: "topic", TopicID: [16]byte{1}}, r.cfg)
			must(err)
			must(sameFromStart(l, all))
			_, err = l.ReclaimSpace(r.now, end)
			must(err)
			must(sameFromStart(l, all))
			if l.EndOffset() != end || l.Size() < 5000 || l.Size() >= 5500 {
				must(fmt.Errorf("%d bytes up to offset %d", l.Size(), l.EndOffset()))
			}
			must(d.Close())
		}
	}
	_, err := r.log.ReclaimSpace(r.now, end)
	crash = nil
	if err != nil || r.log.Segments() < 4 {
		t.Fatalf("%d segments, %v", r.log.Segments(), err)
	}
}

func TestReclaimSpaceContinuesAfterAFullDisk(t *testing.T) {
	var quota vfs.Quota
	for bytes := int64(0); bytes < 7000; bytes += 500 {
		quota.Set(1 << 40)
		r, all := oneSegment(t, quota.Before)
		r.cfg.RetentionBytes = 7000
		if err := r.log.SetConfig(r.cfg); err != nil {
			t.Fatal(err)
		}
		quota.Set(bytes)
		if _, err := r.log.ReclaimSpace(r.now, r.log.EndOffset()); !errors.Is(err, vfs.ErrNoSpace) {
			t.Fatalf("%d bytes: %v", bytes, err)
		}
		quota.Set(1 << 40)
		err := sameFromStart(r.log, all)
		_, again := r.log.ReclaimSpace(r.now, r.log.EndOffset())
		if err := errors.Join(err, again, sameFromStart(r.log, all)); err != nil || r.log.Size() >= 7500 {
			t.Fatalf("%d bytes: %d are left, %v", bytes, r.log.Size(), err)
		}
	}
}

// stride returns the distance between the points that a test tries: full in slow runs, and quick otherwise. With
// -short it is always quick, because these single-goroutine tests take minutes under the race detector.
func stride(quick, full int) int {
	if testing.Short() {
		return quick
	}
	return slow.Size(quick, full)
}

func TestReclaimSpaceKeepsLargeBatches(t *testing.T) {
	cfg := DefaultConfig()
	l := mustOpen(t, vfs.NewMem(), cfg)
	mustAppend(t, l, batchOf(1, 10, "deleted"))
	mustAppend(t, l, batchOf(1, 2*scanBytes, "large"))
	mustAppend(t, l, batchOf(1, 10, "small"))
	if err := l.AdvanceStart(1); err != nil {
		t.Fatal(err)
	}
	want := readAll(t, l)
	if freed, err := l.ReclaimSpace(epochStart, 0); freed == 0 || err != nil {
		t.Fatalf("freed %d bytes, %v", freed, err)
	}
	if got := readAll(t, l); !slices.Equal(got, want) {
		t.Errorf("the log has %d bytes, want %d", len(got), len(want))
	}
}

// An index that lacks transactions would have a valid checksum, and expose their aborted records for good.
func TestInterruptedRebuildOfTransactionIndexIsNotStored(t *testing.T) {
	var readErr error
	r, all := oneSegment(t, func(o vfs.Operation) error {
		if o.Kind == vfs.KindRead {
			return readErr
		}
		return nil
	})
	r.log.active().abortedKnown = false // and its file has not been written yet
	readErr = errors.New("input/output error")
	if _, err := r.log.AbortedTransactions(nil, 0, r.log.EndOffset()); !errors.Is(err, readErr) {
		t.Fatalf("got %v, want %v", err, readErr)
	}
	readErr = nil
	if err := sameFromStart(r.log, all); err != nil {
		t.Error(err)
	}
}
