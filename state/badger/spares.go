package badger

import (
	"fmt"
	"os"
	"path/filepath"
)

// spares are write-ahead logs that Badger has not used yet: empty files with the next names and
// with all their blocks. Badger itself creates mapped logs without blocks, and a write to one would
// end the process if the disk is full.
type spares struct {
	dir         string
	size        int64 // number of bytes that have blocks in each file
	first, next int   // the files [first, next) are spares, unless Badger uses them already
}

// maxSpares is the number of memtables that a large batch can fill before Badger makes it wait.
const maxSpares = 4

// newSpares returns the spares of an open database, at first none. It allocates the blocks of the
// current log.
func newSpares(dir string, memtable int64) (spares, error) {
	// Badger begins the next memtable when one is full, but completes the current batch.
	s := spares{dir: dir, size: memtable + memtable*3/10}
	names, err := logs(dir)
	if err != nil {
		return s, err
	}
	for _, name := range names {
		var number int
		if _, err := fmt.Sscanf(name, "%d"+writeAheadExt, &number); err == nil && filepath.Ext(name) == writeAheadExt {
			s.first = max(s.first, number)
		}
	}
	s.next = s.first + 1
	return s, s.allocate(s.first, 0)
}

// prepare creates enough spares for a batch of n bytes.
func (s *spares) prepare(n int64) error {
	for s.first < s.next {
		if info, err := os.Stat(s.path(s.first)); err == nil && info.Size() == 0 {
			break
		}
		s.first++
	}
	for wanted := min(maxSpares, 1+2*int(n/s.size)); s.next-s.first < wanted; s.next++ {
		if err := s.allocate(s.next, os.O_CREATE); err != nil {
			return err
		}
	}
	return nil
}

func (s *spares) allocate(number, flags int) error {
	f, err := os.OpenFile(s.path(number), os.O_RDWR|flags, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := allocate(f, s.size); err != nil && isResourceError(err) {
		return fmt.Errorf("allocate a write-ahead log: %w", err)
	}
	return nil // some file systems do not support this: there only makeRoom protects
}

func (s *spares) path(number int) string {
	return filepath.Join(s.dir, fmt.Sprintf("%05d%s", number, writeAheadExt))
}
