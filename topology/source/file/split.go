package file

import (
	"bufio"
	"bytes"
	"errors"
	"io"
)

const (
	// maxEntry leaves room for a key within the 1 MiB that brokers accept by default.
	maxEntry = 1_000_000
	// excerptBytes is how much of a longer entry goes to the error policy.
	excerptBytes = 1 << 10
	bufferBytes  = 64 << 10
)

var (
	errTooLong    = errors.New("the line is longer than 1 MB: check the file's line endings and quotes")
	byteOrderMark = []byte("\ufeff")
)

// entry is the text of one record: a line, or a CSV row that may span several lines.
type entry struct {
	text []byte // without the line ending
	line int64  // the number of its first line
	// mistake is set if the entry must be rejected.
	mistake error
}

// splitter cuts a stream into entries.
type splitter struct {
	in        *bufio.Reader
	separator byte // as in format
	// offset and lines count the bytes and line endings of all entries so far.
	offset, lines int64
	// raw is the last entry with its line ending. It holds only the start and the end of an entry that is too long.
	raw []byte
}

func newSplitter(in io.Reader, separator byte) *splitter {
	return &splitter{in: bufio.NewReaderSize(in, bufferBytes), separator: separator}
}

// next returns the next entry, whose text is valid until the following call. At the end of the stream it returns io.EOF,
// together with whatever follows the last line ending.
func (s *splitter) next() (e entry, err error) {
	e.line = s.lines + 1
	s.raw = s.raw[:0]
	start := s.offset
	state := fieldStart
	for {
		var chunk []byte
		chunk, err = s.in.ReadSlice('\n')
		s.offset += int64(len(chunk))
		s.raw = append(s.raw, chunk...)
		if len(s.raw) > maxEntry {
			e.mistake = errTooLong
			s.raw = append(s.raw[:excerptBytes], lastBytes(s.raw)...)
		}
		if s.separator != 0 {
			state = state.after(chunk, s.separator)
		}
		if err == nil {
			s.lines++
		}
		// A quote that is never closed must not swallow the whole file.
		inQuotes := err == nil && state == quoted && e.mistake == nil
		if !inQuotes && !errors.Is(err, bufio.ErrBufferFull) {
			break
		}
	}
	e.text = bytes.TrimSuffix(bytes.TrimSuffix(s.raw, []byte("\n")), []byte("\r"))
	if e.mistake != nil {
		e.text = e.text[:excerptBytes]
	}
	if start == 0 {
		e.text = bytes.TrimPrefix(e.text, byteOrderMark)
	}
	return e, err
}

// quoting tracks whether a line ending is inside a quoted CSV field.
type quoting int

const (
	fieldStart quoting = iota // also after a closing quote, where a second quote reopens the field
	unquoted
	quoted
)

func (q quoting) after(text []byte, separator byte) quoting {
	for _, c := range text {
		switch {
		case q == quoted:
			if c == '"' {
				q = fieldStart
			}
		case c == '"' && q == fieldStart:
			q = quoted
		case c == separator:
			q = fieldStart
		default:
			q = unquoted
		}
	}
	return q
}
