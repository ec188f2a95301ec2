package badger

import (
	"os"
	"time"
)

// The operating system's read-ahead is turned off for runs, because it would read 128 KiB or more for each lookup. This
// file requests the bytes that scans and lookups are about to need instead.

const (
	// A scan starts to read ahead after minReadAhead bytes. Linux may ignore the part of a request beyond maxReadAhead.
	minReadAhead, maxReadAhead = 2 * blockBytes, 128 << 10
	// tableFooterBytes is about what opening a table reads: Badger's index, and the last block.
	tableFooterBytes = 32 << 10
	// diskReadMemory is how long lookups are prefetched after the process has last read from a disk.
	diskReadMemory = time.Second
)

// prefetch starts to read data[from:to] into the page cache, without waiting. The bounds may exceed the mapped file.
func prefetch(data []byte, from, to int) {
	from = max(0, from)
	from -= from % os.Getpagesize()
	to = min(to, len(data))
	for ; from < to; from += maxReadAhead {
		adviseWillNeed(data[from:min(to, from+maxReadAhead)])
	}
}

// prefetchLargePage requests the rest of the page that starts at an offset, if that would otherwise take many small reads.
func prefetchLargePage(data []byte, offset int) {
	if size := pageSize(data[offset:]); size > minReadAhead {
		prefetch(data, offset, offset+int(size))
	}
}

// readAhead prefetches about as much as a scan has already read. So a short scan wastes little, and a long one makes
// large, sequential requests.
type readAhead struct {
	scanned int
	// [from, to) is the part of the file that was requested.
	from, to int
}

// advance notes that the scan has read a page of some size at an offset.
func (r *readAhead) advance(data []byte, offset, size int, reverse bool) {
	r.scanned += size
	if r.scanned < minReadAhead {
		return
	}
	if offset < r.from || offset >= r.to {
		r.from = offset
		r.to = offset + size
	}
	window := max(min(r.scanned, maxReadAhead), 2*size)
	switch {
	case reverse && offset-r.from < window:
		prefetch(data, r.from-window, r.from)
		r.from -= window
	case !reverse && r.to-offset < window:
		prefetch(data, r.to, r.to+window)
		r.to += window
	}
}

// WantsPrefetch implements changelog.Prefetcher. While the page cache holds all that the process reads, prefetching would only
// cost time.
func (e *engine) WantsPrefetch() bool {
	if !e.backend.isReadingDisk.Load() {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.snapshot != nil && len(e.snapshot.runs) > 0
}

// Prefetch implements changelog.Prefetcher.
func (e *engine) Prefetch(keys [][]byte) {
	s, err := e.acquire()
	if err != nil {
		return // the lookups will report it
	}
	defer e.releaseSnapshot(s)
	for _, key := range keys {
		if e.isBuffered(key) {
			continue
		}
		wait := e.backend.beginRead()
		_ = eachCandidate(s.runs, hashKey(key), func(r *run, _ *tableInfo, page int) (bool, error) { // the lookup will report damage
			averageRow := len(r.data) / int(r.rows)
			prefetch(r.data, page, page+pageBytes+averageRow)
			return true, nil
		})
		wait.end()
	}
}

func (e *engine) isBuffered(key []byte) bool {
	e.view.RLock()
	defer e.view.RUnlock()
	_, found := e.buffer.Get(key)
	return found
}

// diskActivity tells whether the process has recently read from a disk.
type diskActivity struct {
	reads    int64
	lastRead time.Time
}

func (a *diskActivity) isReading(now time.Time) bool {
	if reads := diskReads(); reads != a.reads {
		a.reads = reads
		a.lastRead = now
	}
	return now.Sub(a.lastRead) < diskReadMemory
}
