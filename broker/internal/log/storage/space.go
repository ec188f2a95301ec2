package storage

import (
	"fmt"
	"math"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Env.KeepFree reserves space for the work needed to recover from a full disk. Each kind of write must leave a
// different part of that reserve free:
//
//	all of it   producers' records
//	half        group offsets, transaction state and markers, so that consumers can keep reading
//	a quarter   temporary files written by compaction and ReclaimSpace, which end up freeing space
//	none        the metadata log, so that an operator can delete a topic or lower its retention
//
// The constants are the corresponding divisors of KeepFree.
const (
	keepForRecords   = 1
	keepForEssential = 2
	keepForCopies    = 4
)

// spare returns the free disk space in excess of KeepFree/divisor, or vfs.ErrNoSpace if that is less than need. If
// the free space can't be determined, it reports no limit, and leaves it to the write to fail.
func (e *Env) spare(dir string, divisor, need int64) (int64, error) {
	free, _, err := e.FS.Space(dir)
	if err != nil {
		return math.MaxInt64, nil
	}
	keep := e.KeepFree / divisor
	if spare := int64(min(free, math.MaxInt64)) - keep; spare >= need {
		return spare, nil
	}
	return 0, fmt.Errorf("%w: %d bytes are free, and %d are reserved (disk.min.free.bytes)", vfs.ErrNoSpace, free, keep)
}

// room returns how much a segment's file may grow for a write of the given size. It checks the free disk space only
// if the file has to grow.
func (l *Log) room(s *segment, need int64, essential bool) (int64, error) {
	if l.env.KeepFree <= 0 || s.fits(need) {
		return math.MaxInt64, nil
	}
	room, err := l.env.spare(l.dir, keepForRecords, need)
	if err != nil && essential {
		// Preallocate little, because many logs share the reserve.
		room, err = l.env.spare(l.dir, keepForEssential, need)
		room = min(room, preallocateFirst)
	}
	if err != nil {
		return 0, fmt.Errorf("storage: append to %s: %w", s.file.name(), err)
	}
	return room, nil
}

// Full reports whether the disk has so little space that appends fail, or are about to.
func (d *Directory) Full() bool {
	_, err := d.env.spare(d.root, keepForRecords, preallocateStep)
	return err != nil
}

// largeBatch is about the size of the largest batch that a topic accepts by default.
const largeBatch = 1 << 20

// Usage returns the fraction of the disk that is in use, from 0 to 1, not counting the reserve. exhausted is true if
// a large batch would no longer fit. If the free space can't be determined, the disk counts as empty.
func (d *Directory) Usage() (used float64, exhausted bool) {
	free, total, err := d.env.FS.Space(d.root)
	if err != nil {
		return 0, false
	}
	spare := float64(free) - float64(d.env.KeepFree)
	if spare < largeBatch {
		return 1, true
	}
	return 1 - spare/(float64(total)-float64(d.env.KeepFree)), false
}
