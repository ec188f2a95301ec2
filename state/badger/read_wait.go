package badger

import "time"

// slowRead tells a read that has waited for the disk from one that the page cache has served in a few microseconds.
const slowRead = 50 * time.Microsecond

// ReadWait returns the total time that lookups, and scans until their first row, have waited for the disk. Concurrent reads
// each count in full. It is safe for concurrent use.
func (b *Backend) ReadWait() time.Duration { return time.Duration(b.readWait.Load()) }

// readTimer measures one read for [Backend.ReadWait]. The zero value measures nothing.
type readTimer struct {
	backend *Backend
	began   time.Time
}

// beginRead spares the clock while the page cache holds all that the process reads.
func (b *Backend) beginRead() readTimer {
	if !b.isReadingDisk.Load() {
		return readTimer{}
	}
	return readTimer{b, time.Now()}
}

// end counts the time since beginRead. Further calls do nothing.
func (t *readTimer) end() {
	if t.backend == nil {
		return
	}
	if waited := time.Since(t.began); waited > slowRead {
		t.backend.readWait.Add(int64(waited))
	}
	t.backend = nil
}
