// Package spill provides disk storage for records that are held back for ordering and don't fit in memory. See
// task.Spill.
//
// The files are unlinked as soon as they are created, so the operating system removes them however the process ends.
// They are never synced. A file is closed once all of its blocks have been taken. Blocks are appended in this format:
//
//	| length (4) | CRC-32C of the bytes (4) | bytes | ...
package spill

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"syscall"

	"github.com/leatlog/leat/state"
)

const (
	headerSize = 8
	// Each file grows to an eighth of the spill's total size, within these bounds, so even a large spill needs few files.
	// Blocks are taken in roughly the order in which they were written, so little space is wasted.
	smallestFile, largestFile = 4 << 20, 1 << 30
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Files holds one task's spilled blocks. It creates no file until the first Put.
type Files struct {
	// Dir is the directory for the files. If it is "", the system's temporary directory is used.
	Dir string
	// Count, if set, is called with the change in stored bytes whenever blocks are added or removed.
	Count func(bytes float64)

	files  map[int64]*file // by file number; a block's address is number<<32 + position
	last   int64
	bytes  int64
	buffer []byte
}

type file struct {
	*os.File
	size   int64
	blocks int
	named  bool // the file couldn't be unlinked while open
}

// Put appends a block, and returns the address to pass to Take.
func (s *Files) Put(block []byte) (at int64, err error) {
	f := s.files[s.last]
	if f == nil || f.size >= min(max(s.bytes/8, smallestFile), largestFile) {
		if f, err = s.create(); err != nil {
			return 0, s.explain(err)
		}
	}
	s.buffer = binary.BigEndian.AppendUint32(s.buffer[:0], uint32(len(block)))
	s.buffer = append(binary.BigEndian.AppendUint32(s.buffer, crc32.Checksum(block, castagnoli)), block...)
	if _, err := f.WriteAt(s.buffer, f.size); err != nil {
		return 0, s.explain(err)
	}
	at = s.last<<32 + f.size
	f.size += int64(len(s.buffer))
	f.blocks++
	s.count(int64(len(block)))
	return at, nil
}

func (s *Files) Take(at int64) ([]byte, error) {
	f := s.files[at>>32]
	position := at & (1<<32 - 1)
	var header [headerSize]byte
	_, err := f.ReadAt(header[:], position)
	length := int(min(int64(binary.BigEndian.Uint32(header[:])), f.size-position))
	block := slices.Grow(s.buffer[:0], length)[:length]
	s.buffer = block
	if err == nil {
		_, err = f.ReadAt(block, position+headerSize)
	}
	if err == nil && (length == 0 || crc32.Checksum(block, castagnoli) != binary.BigEndian.Uint32(header[4:])) {
		err = errors.New("wrong checksum")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: temporary file %s: %w", state.ErrDamaged, f.Name(), err)
	}
	f.blocks--
	if f.blocks == 0 {
		s.close(at >> 32)
	}
	s.count(-int64(length))
	return block, nil
}

func (s *Files) Clear() {
	for number := range s.files {
		s.close(number)
	}
	s.count(-s.bytes)
}

func (s *Files) count(bytes int64) {
	s.bytes += bytes
	if s.Count != nil {
		s.Count(float64(bytes))
	}
}

func (s *Files) create() (*file, error) {
	created, err := os.CreateTemp(s.Dir, "leat-waiting-*")
	if err != nil {
		return nil, err
	}
	s.last++
	if s.files == nil {
		s.files = map[int64]*file{}
	}
	s.files[s.last] = &file{File: created, named: os.Remove(created.Name()) != nil}
	return s.files[s.last], nil
}

// close closes and removes a file. It ignores errors, because the contents are no longer needed.
func (s *Files) close(number int64) {
	f := s.files[number]
	_ = f.Close()
	if f.named {
		_ = os.Remove(f.Name())
	}
	delete(s.files, number)
	if len(s.files) == 0 {
		s.buffer = nil
	}
}

func (s *Files) explain(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = fmt.Errorf("%w: %w", state.ErrNoSpace, err)
	}
	if s.Dir == "" {
		return fmt.Errorf("%w: set Config.StateDir to a writable directory with enough space, or raise Config.MemoryBytes", err)
	}
	return fmt.Errorf("%w: make room in the state directory, or raise Config.MemoryBytes", err)
}
