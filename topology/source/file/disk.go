package file

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
)

// errRotated means that a file was renamed, replaced or truncated after it was listed. The caller lists the files again.
var errRotated = errors.New("the file changed while it was being read")

// rotationMark matches what rotation adds to the name app.log: app.log.1, app.log-20260131, app.log.2026-01-31_14 or
// app-2026-01-31T14-05-00.000.log.
var rotationMark = regexp.MustCompile(`(?:\.\d{1,4}|[.-]\d{4}-?\d\d-?\d\d[-_T\d]*|-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}(\.\w+))$`)

// familyOf returns the path that a file had before it was rotated or compressed.
func familyOf(path string) string {
	return rotationMark.ReplaceAllString(strings.TrimSuffix(path, ".gz"), "$1")
}

// serialNumber matches the numbers that tell the files of a series apart, as in app-2026-01-31.log and app.1.log.
var serialNumber = regexp.MustCompile(`[-_./]\d[T\d]*`)

func seriesOf(path string) string {
	return serialNumber.ReplaceAllString(strings.TrimSuffix(path, ".gz"), "")
}

// stage is a step in the life of a log file. Rotation only copies content to a later stage.
type stage int

const (
	live stage = iota
	rotated
	compressed
)

func stageOf(path string) stage {
	switch {
	case strings.HasSuffix(path, ".gz"):
		return compressed
	case rotationMark.MatchString(path):
		return rotated
	}
	return live
}

// diskFile describes a file as it was when its directory was listed.
type diskFile struct {
	path, family string
	stage        stage
	stamp        stamp
	// age is the time between the last write and the listing.
	age time.Duration
	// cursor is nil until the file has been recognized, or has turned out to be new.
	cursor *cursor
	// head holds up to headBytes from the start of the content, once loadHead has been called.
	head []byte
}

func newDiskFile(path string, info fs.FileInfo) *diskFile {
	return &diskFile{
		path: path, family: familyOf(path), stage: stageOf(path), age: time.Since(info.ModTime()).Abs(),
		stamp: stamp{Inode: inodeOf(info), Size: info.Size(), Modified: info.ModTime().UnixNano()},
	}
}

// isSucceededBy reports whether f's writer has moved on to other, a newer file of the same log. It ignores compressed
// files, whose modification time may only show when they were compressed.
func (f *diskFile) isSucceededBy(other *diskFile) bool {
	return other.family == f.family && other.stage != compressed && other.stamp.Modified >= f.stamp.Modified && oldestFirst(f, other) < 0
}

// globWithRotated returns the paths that match the pattern, and their rotated copies.
func (o options) globWithRotated() ([]string, error) {
	pattern := filepath.Clean(o.pattern)
	paths, err := filepath.Glob(filepath.Join(filepath.Dir(pattern), "*"))
	return slices.DeleteFunc(paths, func(path string) bool { return !o.covers(path) }), err
}

// covers reports whether a path matches the pattern, or did so before it was rotated.
func (o options) covers(path string) bool {
	matches := func(path string) bool {
		ok, _ := filepath.Match(filepath.Clean(o.pattern), path) // Validate has checked the pattern
		return ok
	}
	return matches(path) || matches(familyOf(path))
}

// statAll describes the files at the paths. A file that has several names through links appears once.
func statAll(paths []string) ([]*diskFile, error) {
	var files []*diskFile
	seen := map[uint64]fs.FileInfo{}
	for _, path := range paths {
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			if _, err := os.Readlink(path); err != nil { // a dangling link is harmless
				return nil, errRotated
			}
		case err != nil:
			return nil, err
		case info.IsDir(), os.SameFile(info, seen[inodeOf(info)]):
			continue
		case !info.Mode().IsRegular():
			return nil, fmt.Errorf("%s is not a regular file: to read a pipe, use file.Stdin", path)
		default:
			seen[inodeOf(info)] = info
			files = append(files, newDiskFile(path, info))
		}
	}
	return files, nil
}

// oldestFirst orders files by name, but puts the rotated copies of a file before it, in the order in which they were written.
func oldestFirst(a, b *diskFile) int {
	switch {
	case a.family != b.family:
		return cmp.Compare(a.family, b.family)
	case a.stage != live && b.stage == live:
		return -1
	case a.stage == live && b.stage != live:
		return 1
	case a.stamp.Modified != b.stamp.Modified:
		return cmp.Compare(a.stamp.Modified, b.stamp.Modified)
	}
	return cmp.Compare(b.path, a.path) // app.log.2 is older than app.log.1
}

// content is an open file's uncompressed content from some offset on.
type content struct {
	io.Reader
	io.Closer
	// tail holds up to tailBytes from just before the offset, for comparison with cursor.Tail.
	tail []byte
}

// open returns the file's content from offset up to the listed size. If the file is shorter than offset, the error
// satisfies isShort.
func (f *diskFile) open(offset int64) (_ *content, err error) {
	file, err := os.Open(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errRotated
	} else if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			file.Close()
		}
	}()
	if info, err := file.Stat(); err != nil || inodeOf(info) != f.stamp.Inode {
		return nil, cmp.Or(err, errRotated)
	}
	start := max(0, offset-tailBytes)
	c := &content{Closer: file, tail: make([]byte, offset-start)}
	if f.stage == compressed {
		c.Reader, err = gzip.NewReader(file)
		if err == nil {
			_, err = io.CopyN(io.Discard, c, start)
		}
	} else {
		c.Reader = &guardedReader{file: file, offset: start, size: f.stamp.Size}
	}
	if err == nil {
		_, err = io.ReadFull(c, c.tail)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.path, err)
	}
	return c, nil
}

func isShort(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

// readHead returns up to headBytes from the start of the content. It accepts a file that is still being compressed.
func (f *diskFile) readHead() ([]byte, error) {
	c, err := f.open(0)
	if isShort(err) {
		return []byte{}, nil
	} else if err != nil {
		return nil, err
	}
	defer c.Close()
	head, err := io.ReadAll(io.LimitReader(c, headBytes))
	if err != nil && !isShort(err) {
		return nil, fmt.Errorf("read %s: %w", f.path, err)
	}
	return head, nil
}

func (f *diskFile) loadHead() (err error) {
	if f.head == nil {
		f.head, err = f.readHead()
	}
	return err
}

// checkHead returns errRotated if the file has been truncated since loadHead.
func (f *diskFile) checkHead() error {
	head, err := f.readHead()
	if err == nil && !bytes.HasPrefix(head, f.head) {
		return errRotated
	}
	return err
}

// guardedReader reads a file that may be truncated and refilled at any moment. After each read, it checks that the end of
// the previous read is still in place, so it never continues in the middle of different content.
type guardedReader struct {
	file         *os.File
	offset, size int64
	previous     []byte
}

func (g *guardedReader) Read(p []byte) (int, error) {
	if g.offset >= g.size {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), g.size-g.offset)]
	again := make([]byte, len(g.previous))
	_, err := g.file.ReadAt(p, g.offset)
	if err == nil {
		_, err = g.file.ReadAt(again, g.offset-int64(len(again)))
	}
	if err != nil && !isShort(err) {
		return 0, err
	}
	if err != nil || !bytes.Equal(again, g.previous) {
		return 0, errRotated
	}
	g.offset += int64(len(p))
	g.previous = lastBytes(append(g.previous, lastBytes(p)...))
	return len(p), nil
}
