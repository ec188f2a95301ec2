package storage

import (
	"fmt"
	"math"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Env.KeepFree reserves space for the work that gets a broker out of a full disk. Each kind of write
// stops at its own share of the reserve:
//
//	all of it   records of producers
//	a half      offsets of groups, states of transactions and their markers, so that consumers can read
//	a quarter   temporary copies of compaction and ReclaimSpace, which free space in the end
//	nothing     the metadata log, which stores the deletion of a topic or its lower retention
const (
	keepForRecords   = 1
	keepForEssential = 2
	keepForCopies    = 4
)

// spare returns the free bytes beyond a share of the reserve: KeepFree divided by one of the constants
// above. It fails with vfs.ErrNoSpace if that is less than need. If the free space is unknown, there is
// no limit, and the write itself fails on a full disk.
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

// room returns by how many bytes the file of a segment may grow to hold need more bytes. It looks
// up the free space only if the file has to grow.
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

// Usage returns the used share of the space outside the reserve, from 0 to 1, and whether the rest is too small for a large
// batch. As for appends, a disk whose free space is unknown counts as empty.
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
