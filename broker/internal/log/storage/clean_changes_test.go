package storage

import (
	"errors"
	"io/fs"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// duringCompaction compacts a log of a directory again and again. Each time, it calls change at the
// next point at which the cleaner holds no lock, and check when the compaction has ended.
func duringCompaction(t *testing.T, change, check func(r *cleanRun, d *Directory)) {
	for point := 0; ; point += stride(5, 1) {
		r := newCleanRun(t, 3, CleanerConfig{})
		var d *Directory
		left := -1
		env := testEnv(vfs.NewFaulty(r.mem, func(o vfs.Operation) error {
			// The cleaner holds the lock of a name during all other operations. The kind is checked first, because the
			// goroutine that removes deleted logs also gets here, and must not read left.
			holdsNameLock := o.Kind != vfs.KindRead && o.Kind != vfs.KindWrite && o.Kind != vfs.KindSync
			if holdsNameLock || left < 0 || !r.unlocked() {
				return nil
			}
			left--
			if left < 0 {
				change(r, d)
			}
			return nil
		}))
		env.Now = func() time.Time { return r.now }
		d, err := OpenDirectory(env, "data")
		if err != nil {
			t.Fatal(err)
		}
		r.log, err = d.Log(LogID{Topic: "topic", TopicID: [16]byte{1}}, r.cfg)
		if err != nil {
			t.Fatal(err)
		}
		r.fill(60)
		left = point
		r.cleaner.CleanAll(r.now, []CleanCandidate{{Log: r.log, LastStable: r.lastStable(r.log)}})
		reached := left < 0
		left = -1
		if reached {
			if failures := r.cleaner.Stats().Failures; failures > 0 || d.Damaged() != nil || r.log.Damaged() != nil {
				t.Fatalf("point %d: %d failures, directory: %v, log: %v", point, failures, d.Damaged(), r.log.Damaged())
			}
			check(r, d)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		if !reached {
			if point < 10 {
				t.Fatalf("a compaction with only %d points shows little", point)
			}
			return
		}
	}
}

// unlocked reports whether the log can be changed now.
func (r *cleanRun) unlocked() bool {
	if !r.log.mu.TryLock() {
		return false
	}
	r.log.mu.Unlock()
	return true
}

// forget empties the model.
func (r *cleanRun) forget() {
	r.records = nil
	clear(r.sequence)
	clear(r.open)
}

func mustMatchModel(r *cleanRun, _ *Directory) {
	for range 2 { // the second compaction removes the tombstones
		if err := r.check(r.log); err != nil {
			r.t.Fatal(err)
		}
		r.now = r.now.Add(2 * r.cfg.DeleteRetention)
		r.fill(30)
		r.clean()
	}
	if err := r.check(r.log); err != nil {
		r.t.Fatal(err)
	}
}

func TestLogChangesDuringCompaction(t *testing.T) {
	must := func(r *cleanRun, err error) {
		if err != nil {
			r.t.Fatal(err)
		}
	}
	t.Run("deleted", func(t *testing.T) {
		duringCompaction(t, func(r *cleanRun, d *Directory) { must(r, d.Delete("topic", 0)) }, func(r *cleanRun, _ *Directory) {
			if _, err := r.mem.Stat(r.log.Dir()); !errors.Is(err, fs.ErrNotExist) {
				t.Fatalf("the directory of the deleted log: %v", err)
			}
		})
	})
	t.Run("deleted and created again", func(t *testing.T) {
		duringCompaction(t, func(r *cleanRun, d *Directory) {
			must(r, d.Delete("topic", 0))
			var err error
			r.log, err = d.Log(LogID{Topic: "topic", TopicID: [16]byte{2}}, r.cfg)
			must(r, err)
			r.forget()
			r.fill(20)
		}, mustMatchModel)
	})
	t.Run("emptied and filled again", func(t *testing.T) {
		duringCompaction(t, func(r *cleanRun, _ *Directory) {
			must(r, r.log.ResetTo(0))
			r.forget()
			r.fill(90)
		}, mustMatchModel)
	})
	t.Run("truncated", func(t *testing.T) {
		duringCompaction(t, func(r *cleanRun, _ *Directory) {
			must(r, r.log.TruncateTo(r.log.segments[len(r.log.segments)-2].base+5))
		}, func(r *cleanRun, _ *Directory) {
			if _, err := readCommitted(r.log, r.log.EndOffset()); err != nil {
				t.Fatal(err)
			}
		})
	})
	t.Run("first segment removed", func(t *testing.T) {
		duringCompaction(t, func(r *cleanRun, _ *Directory) {
			start := r.log.segments[1].base
			must(r, r.log.AdvanceStart(start))
			for i := range r.records {
				r.records[i].aborted = r.records[i].aborted || r.records[i].offset < start
			}
		}, mustMatchModel)
	})
}

// A reader that opened no file before the deletion must not get the records of a new topic.
func TestDeletedLogDoesNotReadItsSuccessor(t *testing.T) {
	d, err := OpenDirectory(testEnv(vfs.NewMem()), "data")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	var logs [2]*Log
	for i := range logs {
		if err := d.Delete("topic", 0); err != nil {
			t.Fatal(err)
		}
		logs[i], err = d.Log(LogID{Topic: "topic", TopicID: [16]byte{byte(i + 1)}}, smallConfig())
		if err != nil {
			t.Fatal(err)
		}
		mustAppend(t, logs[i], batchOf(1, 10, "a"))
	}
	if data, err := logs[0].Read(nil, 0, 1, 1<<20, true); !errors.Is(err, ErrClosed) {
		t.Errorf("read %d bytes, %v", len(data), err)
	}
	if _, _, err := logs[0].Verifier().Step(1 << 20); !errors.Is(err, ErrClosed) {
		t.Errorf("verification: %v", err)
	}
}

// Only an error of the disk fences the directory.
func TestErrorOfOneLogConcernsThatLog(t *testing.T) {
	for _, cause := range []error{syscall.ENOENT, syscall.EACCES, syscall.EMFILE, syscall.EIO} {
		var failure error
		d, err := OpenDirectory(testEnv(vfs.NewFaulty(vfs.NewMem(), func(o vfs.Operation) error {
			if o.Kind == vfs.KindCreate {
				return failure
			}
			return nil
		})), "data")
		if err != nil {
			t.Fatal(err)
		}
		l, err := d.Log(LogID{Topic: "topic"}, smallConfig())
		if err != nil {
			t.Fatal(err)
		}
		for failure = cause; err == nil; {
			_, err = l.Append(batchOf(1, 500, "a"), 0)
		}
		if !errors.Is(err, ErrFenced) || (d.Damaged() != nil) != (cause == syscall.EIO) {
			t.Errorf("%v: the append failed with %v, the directory with %v", cause, err, d.Damaged())
		}
		_ = d.Close() // it reports the fenced log
	}
}

// Removals covers every tombstone and marker that is gone, after a crash and on a follower too.
func TestRemovalsCoverWhatIsMissing(t *testing.T) {
	r := newCleanRun(t, 4, CleanerConfig{})
	r.log = r.openLog(r.mem)
	r.fill(60)
	r.clean()
	r.now = r.now.Add(2 * r.cfg.DeleteRetention)
	r.fill(30)
	if err := r.cleaner.Clean(CleanCandidate{Log: r.log, LastStable: r.lastStable(r.log), KeepDeletions: true}, r.now); err != nil {
		t.Fatal(err)
	}
	if got := r.log.Removals(); got != (Removals{}) {
		t.Fatalf("%+v although all deletions were to be kept", got)
	}
	r.now = r.now.Add(2 * r.cfg.DeleteRetention)
	for r.log.Removals().Count == 0 {
		r.fill(10)
		r.clean()
	}
	follower := r.openLog(vfs.NewMem())
	if err := readUpTo(r.log, r.log.EndOffset(), func(b record.Batch) error { return follower.AppendFollower(b) }); err != nil {
		t.Fatal(err)
	}
	end := r.lastStable(r.log)
	kept, err := readCommitted(r.log, end)
	if err != nil {
		t.Fatal(err)
	}
	needed := int64(0)
	for _, k := range r.records {
		replaced := slices.ContainsFunc(kept, func(other keyed) bool { return other.key == k.key && other.offset >= k.offset })
		if k.null && !k.aborted && !replaced && k.offset < end {
			needed = k.offset + 1
		}
	}
	if needed == 0 {
		t.Fatal("no tombstone was removed")
	}
	for name, l := range map[string]*Log{"leader": r.log, "after a crash": r.openLog(r.mem.Crash(nil)), "follower": follower} {
		if below := l.Removals().Below; below < needed || below > l.EndOffset() {
			t.Errorf("%s: removals below %d, want %d to %d", name, below, needed, l.EndOffset())
		}
	}
}
