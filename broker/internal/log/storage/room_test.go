package storage

import (
	"bytes"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// roomy is a disk that reports its free space, counting preallocated bytes as used.
type roomy struct {
	vfs.FS
	total int64
	log   *Log
}

func (r *roomy) Space(string) (free, total uint64, err error) {
	used := int64(0)
	if r.log != nil {
		for _, s := range r.log.segments {
			used += s.allocated
		}
	}
	return uint64(max(0, r.total-used)), uint64(r.total), nil
}

// Neither appends nor preallocation may use the reserved space. Appends resume once there is room.
func TestAppendsKeepBytesFree(t *testing.T) {
	for keep := int64(0); keep < 200_000; keep += 9_999 {
		disk := &roomy{FS: vfs.NewMem(), total: 300_000}
		env := testEnv(disk)
		env.KeepFree = keep
		cfg := smallConfig()
		cfg.SegmentBytes = 1 << 20
		l, err := Open(env, testDir, cfg)
		if err != nil {
			t.Fatal(err)
		}
		disk.log = l
		var want []byte
		for i := 0; err == nil && i < 2000; i++ {
			b := batchOf(1, 1000, fmt.Sprint(i))
			if _, err = l.Append(b, 0); err == nil {
				want = append(want, b...)
			}
		}
		free, _, _ := disk.Space("")
		switch {
		case keep == 0:
			if err != nil {
				t.Fatalf("nothing kept: %v", err)
			}
		case !errors.Is(err, vfs.ErrNoSpace) || l.Damaged() != nil:
			t.Fatalf("%d bytes kept: %v, damaged %v", keep, err, l.Damaged())
		case int64(free) < keep-blockSize-syncPointSize || int64(free) > keep+40_000:
			t.Fatalf("%d bytes kept, and %d free when an append was refused", keep, free)
		}
		disk.total += 100_000
		mustAppend(t, l, batchOf(1, 1000, "late"))
		if got := readAll(t, l); !bytes.HasPrefix(got, want) {
			t.Fatalf("%d bytes kept: other bytes than were appended", keep)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// An unreadable slice counts as damage if its file is too short, but not if the log was deliberately truncated.
func TestSliceThatCannotBeRead(t *testing.T) {
	for _, cut := range []bool{true, false} {
		disk := vfs.NewMem()
		l := mustOpen(t, disk, smallConfig())
		for i := range 4 {
			mustAppend(t, l, batchOf(1, 400, fmt.Sprint(i)))
		}
		if err := l.Sync(); err != nil {
			t.Fatal(err)
		}
		slice, err := l.Slice(0, l.EndOffset(), 1<<20, true)
		if err != nil {
			t.Fatal(err)
		}
		slice.Failed()
		if err := l.Damaged(); err != nil {
			t.Errorf("a slice that can be read: %v", err)
		}
		if cut {
			err = l.TruncateTo(1)
		} else {
			err = slice.File.Truncate(100)
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := slice.AppendTo(nil); err == nil && !cut {
			t.Error("a slice beyond the end of its file was read")
		}
		slice.Failed()
		slice.Release()
		if damaged := l.Damaged() != nil; damaged == cut {
			t.Errorf("truncated by the log %v: damaged %v", cut, l.Damaged())
		}
	}
}

// TestUnreadableSector shows that the log reports a sector that stays unreadable, and not one
// that could be read the second time.
func TestUnreadableSector(t *testing.T) {
	for failures, want := range map[int]error{1: nil, 2: syscall.EIO} {
		left := 0
		disk := vfs.NewFaulty(vfs.NewMem(), func(o vfs.Operation) error {
			if o.Kind == vfs.KindRead && left > 0 {
				left--
				return syscall.EIO
			}
			return nil
		})
		l := mustOpen(t, disk, smallConfig())
		mustAppend(t, l, batchOf(1, 1000, "a"))
		slice, err := l.Slice(0, l.EndOffset(), 1<<20, true)
		if err != nil {
			t.Fatal(err)
		}
		left = failures
		if _, err := slice.AppendTo(nil); !errors.Is(err, syscall.EIO) {
			t.Fatalf("the read did not fail: %v", err)
		}
		slice.Failed()
		slice.Release()
		if got := l.Unreadable(); !errors.Is(got, want) || l.Damaged() != nil || l.Unreadable() != nil {
			t.Errorf("%d reads failed: %v, damage %v", failures, got, l.Damaged())
		}
	}
}
