package badger

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/klauspost/compress/s2"

	"github.com/leatlog/leat/internal/state/rowtable"
)

// savedBuffer describes a write buffer's on-disk copy. The segments are stored in append-only files, each named after
// its first segment's number. A file is a sequence of
//
//	| compressed (1 bit) | length (31 bits, big-endian) | segment |
//
// A segment is compressed with S2 unless that would make it larger. Rows that are written together repeat their field
// names, so a JSON store shrinks to about a quarter. S2 is faster than most disks, so it doesn't prolong a checkpoint.
//
// The checkpoint records each file's length along with its checksum, so later appends don't invalidate the checkpoint.
type savedBuffer struct {
	// The buffer consists of the segments in [first, next). The first file may also contain obsolete segments.
	first, next uint64
	files       []fileSum // sorted by name
}

const (
	bufferExt = ".buffer"
	// largestBufferFile is the size at which a new file begins. A file is deleted when none of its segments is needed.
	largestBufferFile = 16 << 20
	// compressedBit is added to the length of a compressed segment.
	compressedBit = 1 << 31
)

func bufferFileName(first uint64) string { return fmt.Sprintf("%020d%s", first, bufferExt) }

// firstSegment parses the number of a file's first segment from its name. A malformed name shows up later, when load
// reports missing segments.
func firstSegment(f fileSum) uint64 {
	n, _ := strconv.ParseUint(strings.TrimSuffix(f.name, bufferExt), 10, 64)
	return n
}

// extend writes and syncs the buffer segments that aren't in s yet, and returns an updated description. s remains
// valid, even after an error.
func (s savedBuffer) extend(dir string, buffer *rowtable.Table) (savedBuffer, error) {
	buffer.Seal()
	first, next := buffer.Segments()
	files := slices.Clone(s.files)
	for s.firstFileIsObsolete(files, first) {
		files = files[1:]
	}
	for n := max(first, s.next); n < next; {
		// Don't append to a file that contains obsolete segments. Otherwise a small store would rarely get to delete the file.
		if last := len(files) - 1; last < 0 || files[last].size >= largestBufferFile || firstSegment(files[last]) < first {
			files = append(files, fileSum{name: bufferFileName(n)})
		}
		var err error
		if n, err = appendSegments(dir, &files[len(files)-1], buffer, n, next); err != nil {
			return s, err
		}
	}
	return savedBuffer{first, next, files}, nil
}

// firstFileIsObsolete reports whether all segments in files[0] precede first, the oldest segment in the buffer.
func (s savedBuffer) firstFileIsObsolete(files []fileSum, first uint64) bool {
	return (len(files) > 1 && firstSegment(files[1]) <= first) || (len(files) == 1 && s.next <= first)
}

// appendSegments appends the segments in [n, next) to the file that sum describes, stopping early if the file fills
// up. It updates sum, and returns the number of the first unwritten segment.
func appendSegments(dir string, sum *fileSum, buffer *rowtable.Table, n, next uint64) (_ uint64, err error) {
	f, err := os.OpenFile(filepath.Join(dir, sum.name), os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return n, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	out := bufio.NewWriter(io.NewOffsetWriter(f, sum.size)) // overwrites what an interrupted save has left
	var compressed []byte
	for ; n < next && sum.size < largestBufferFile; n++ {
		segment := buffer.Segment(n)
		header := uint32(len(segment))
		//lint:ignore SA1019 S2 is part of the format of these files, and its successor would be another module in every app
		compressed = s2.Encode(compressed[:cap(compressed)], segment)
		if len(compressed) < len(segment) {
			segment = compressed
			header = uint32(len(compressed)) | compressedBit
		}
		for _, part := range [][]byte{binary.BigEndian.AppendUint32(nil, header), segment} {
			if _, err := out.Write(part); err != nil {
				return n, err
			}
			sum.size += int64(len(part))
			sum.crc = crc32.Update(sum.crc, castagnoli, part)
		}
	}
	if err := out.Flush(); err != nil {
		return n, err
	}
	return n, f.Sync()
}

// unsaved returns the total size of the buffer segments that haven't been saved yet.
func (s savedBuffer) unsaved(buffer *rowtable.Table) (size int64) {
	first, next := buffer.Segments()
	for n := max(first, s.next); n < next; n++ {
		size += int64(len(buffer.Segment(n)))
	}
	return size
}

// load verifies the files in dir and reads their segments into an empty buffer.
func (s savedBuffer) load(dir string, buffer *rowtable.Table) error {
	buffer.StartAt(s.first)
	for _, f := range s.files {
		content, err := readVerified(dir, f)
		if err != nil {
			return err
		}
		for n := firstSegment(f); len(content) > 0; n++ {
			var segment []byte
			segment, content, err = cutSegment(content)
			if err != nil {
				return fmt.Errorf("%s: segment %d: %w", f.name, n, err)
			}
			if _, next := buffer.Segments(); n != next {
				continue // the segment is obsolete, or an earlier segment is missing
			}
			if err := buffer.Restore(segment); err != nil {
				return fmt.Errorf("%s: segment %d: %w", f.name, n, err)
			}
		}
	}
	if _, next := buffer.Segments(); next != s.next {
		return fmt.Errorf("the files of the write buffer end at segment %d, at the checkpoint it ended at %d", next, s.next)
	}
	return nil
}

// cutSegment returns the first segment in a buffer file's verified content, decompressed, and the content that follows it.
func cutSegment(content []byte) (segment, rest []byte, err error) {
	if len(content) < 4 {
		return nil, nil, io.ErrUnexpectedEOF
	}
	header := binary.BigEndian.Uint32(content)
	content = content[4:]
	length := int(header &^ compressedBit)
	if length > len(content) {
		return nil, nil, io.ErrUnexpectedEOF
	}
	segment = content[:length]
	if header&compressedBit != 0 {
		segment, err = s2.Decode(nil, segment)
	}
	return segment, content[length:], err
}

// readVerified returns the first want.size bytes of a file, and an error if they don't match the checksum.
func readVerified(dir string, want fileSum) ([]byte, error) {
	content, err := os.ReadFile(filepath.Join(dir, want.name))
	if err != nil {
		return nil, err
	}
	if int64(len(content)) < want.size {
		return nil, fmt.Errorf("%s has %d bytes, at the checkpoint it had %d", want.name, len(content), want.size)
	}
	if got := crc32.Checksum(content[:want.size], castagnoli); got != want.crc {
		return nil, fmt.Errorf("%s: the checksum of its first %d bytes is %08x, at the checkpoint it was %08x", want.name, want.size, got, want.crc)
	}
	return content[:want.size], nil
}

// removeOthers deletes the buffer files in dir that s doesn't list. The previous checkpoint may need those files, so
// call it only after the new checkpoint is on disk.
func (s savedBuffer) removeOthers(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		listed := slices.ContainsFunc(s.files, func(f fileSum) bool { return f.name == entry.Name() })
		if strings.HasSuffix(entry.Name(), bufferExt) && !listed {
			err = errors.Join(err, os.Remove(filepath.Join(dir, entry.Name())))
		}
	}
	return err
}
