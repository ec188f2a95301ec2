package main

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
)

// maxLine limits the length of a line. The rest of a longer line is ignored.
const maxLine = 64 << 10

// tail reads a file while it grows. If log rotation replaces or truncates the file, it reads the new content from
// the beginning.
type tail struct {
	path   string
	file   *os.File
	reader *bufio.Reader
	offset int64 // of the next line

	problem string // the last error that was reported
}

// startAtLast skips all but the last size bytes, and continues with the next complete line.
func (t *tail) startAtLast(size int64) {
	info, err := os.Stat(t.path)
	if err != nil || info.Size() <= size {
		return
	}
	f, err := os.Open(t.path)
	if err != nil {
		return
	}
	defer f.Close()
	at := info.Size() - size
	if _, part, err := readLine(bufio.NewReader(io.NewSectionReader(f, at, size))); err == nil {
		t.offset = at + part // the first complete line
	}
}

// read returns up to limit bytes of new complete lines. It returns no error if the file does not exist yet.
func (t *tail) read(limit int) ([]string, error) {
	if err := t.open(); err != nil || t.file == nil {
		return nil, err
	}
	var lines []string
	for taken := 0; taken < limit; {
		text, size, err := readLine(t.reader)
		if errors.Is(err, io.EOF) {
			// The last line is incomplete. Read it again next time.
			return lines, t.rewind()
		}
		if err != nil {
			return lines, err
		}
		t.offset += size
		taken += int(size)
		if len(text) > 0 {
			lines = append(lines, string(text))
		}
	}
	return lines, nil
}

// open opens the current file of that name.
func (t *tail) open() error {
	now, err := os.Stat(t.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // read a renamed file to its end until the new file exists
	}
	if err != nil {
		return err
	}
	if t.file != nil {
		open, err := t.file.Stat()
		if err != nil {
			return err
		}
		if os.SameFile(open, now) {
			if now.Size() < t.offset {
				t.offset = 0
				return t.rewind()
			}
			return nil
		}
		if open.Size() > t.offset {
			return nil // first read the rest of the old file
		}
		t.close()
		t.offset = 0
	}
	t.file, err = os.Open(t.path)
	if err != nil {
		return err
	}
	if now.Size() < t.offset { // it was truncated in the meantime
		t.offset = 0
	}
	t.reader = bufio.NewReaderSize(t.file, 32<<10)
	return t.rewind()
}

// rewind moves to the beginning of the next line.
func (t *tail) rewind() error {
	if _, err := t.file.Seek(t.offset, io.SeekStart); err != nil {
		return err
	}
	t.reader.Reset(t.file)
	return nil
}

func (t *tail) close() {
	if t.file != nil {
		_ = t.file.Close() // it was opened for reading
		t.file = nil
	}
}

// readLine returns a line without its line break, and its size with it.
func readLine(r *bufio.Reader) (text []byte, size int64, err error) {
	for {
		part, err := r.ReadSlice('\n')
		size += int64(len(part))
		text = append(text, part[:min(len(part), max(0, maxLine-len(text)))]...)
		switch {
		case err == nil:
			return bytes.TrimRight(text, "\r\n"), size, nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return nil, 0, err
		}
	}
}
