package jsonplan

import (
	"encoding/binary"
	"encoding/json/jsontext"
	"math/bits"
	"strconv"
)

// scanner reads the tokens of RFC 8259. A method that reads a value returns false if the text is invalid, isn't UTF-8 or
// is nested too deeply. The scanner is unusable after that.
type scanner struct {
	src   []byte
	at    int
	depth int // the number of open objects and arrays
}

// peek skips white space and returns the next byte. At the end of the input it returns 0, which can't start a token.
func (s *scanner) peek() byte {
	for ; s.at < len(s.src); s.at++ {
		if c := s.src[s.at]; c > ' ' || !isSpace(c) {
			return c
		}
	}
	return 0
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\r' || c == '\t' }

// atEnd reports whether only white space is left.
func (s *scanner) atEnd() bool {
	s.peek()
	return s.at == len(s.src)
}

// accept consumes text if it comes next. It doesn't skip white space.
func (s *scanner) accept(text string) bool {
	end := s.at + len(text)
	if end > len(s.src) || string(s.src[s.at:end]) != text {
		return false
	}
	s.at = end
	return true
}

// delimiter skips white space, and consumes c if it comes next.
func (s *scanner) delimiter(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.at++
	return true
}

// open consumes the bracket that starts an object or an array.
func (s *scanner) open(bracket byte) bool {
	s.depth++
	return s.depth <= maxDepth && s.delimiter(bracket)
}

func (s *scanner) close(bracket byte) bool {
	s.depth--
	return s.delimiter(bracket)
}

// list reads an object or an array, and calls item to read each member or element.
func (s *scanner) list(opening, closing byte, item func() bool) bool {
	ok := s.open(opening)
	for more := s.peek() != closing; ok && more; more = s.delimiter(',') {
		ok = item()
	}
	return ok && s.close(closing)
}

// memberName reads a string and a colon.
func (s *scanner) memberName() ([]byte, bool) {
	name, ok := s.text()
	return name, ok && s.delimiter(':')
}

// text reads a string and returns it unquoted. The result may share memory with src.
func (s *scanner) text() ([]byte, bool) {
	if s.peek() != '"' {
		return nil, false
	}
	start := s.at + 1
	rest := s.src[start:]
	length := plainLength(rest)
	if length < len(rest) && rest[length] == '"' {
		s.at = start + length + 1
		return rest[:length], true
	}
	// The string has escapes or isn't ASCII. Find its end, and let the standard library check and unquote it.
	s.at = start + length
	for s.at < len(s.src) && s.src[s.at] != '"' {
		if s.src[s.at] == '\\' {
			s.at++
		}
		s.at++
	}
	if !s.accept(`"`) {
		return nil, false
	}
	unquoted, err := jsontext.AppendUnquote(nil, s.src[start-1:s.at])
	return unquoted, err == nil
}

// plainLength returns the number of bytes before the first quote, backslash, control character or non-ASCII byte.
func plainLength(text []byte) int {
	// Test eight bytes at a time. Subtracting n from an ASCII byte sets its high bit if and only if the byte is less than
	// n. To test for equality with c, check whether byte^c is less than 1. A borrow can cause a false match, but only
	// after a real one.
	const eachByte = 0x0101010101010101
	n := 0
	for ; n+8 <= len(text); n += 8 {
		word := binary.LittleEndian.Uint64(text[n : n+8])
		controls := word - ' '*eachByte
		quotes := (word ^ '"'*eachByte) - eachByte
		backslashes := (word ^ '\\'*eachByte) - eachByte
		if found := (word | controls | quotes | backslashes) & (0x80 * eachByte); found != 0 {
			return n + bits.TrailingZeros64(found)/8
		}
	}
	for n < len(text) && isPlain(text[n]) {
		n++
	}
	return n
}

func isPlain(c byte) bool { return c >= ' ' && c < 0x80 && c != '"' && c != '\\' }

// number reads a number and returns its text. White space must have been skipped.
func (s *scanner) number() ([]byte, bool) {
	start := s.at
	s.accept("-")
	if !s.accept("0") && !s.digits() {
		return nil, false
	}
	if s.accept(".") && !s.digits() {
		return nil, false
	}
	if s.accept("e") || s.accept("E") {
		if !s.accept("+") {
			s.accept("-")
		}
		if !s.digits() {
			return nil, false
		}
	}
	return s.src[start:s.at], true
}

// unsigned reads an integer without a sign. It leaves a fraction, an exponent or the digits after a leading zero unread,
// so the caller will give up when it looks for the next delimiter.
func (s *scanner) unsigned() (number uint64, ok bool) {
	if s.accept("0") {
		return 0, true
	}
	rest := s.src[s.at:]
	length := 0
	for ; length < len(rest) && isDigit(rest[length]); length++ {
		number = 10*number + uint64(rest[length]-'0')
	}
	s.at += length
	const alwaysFit = 19
	if length > alwaysFit {
		number, err := strconv.ParseUint(string(rest[:length]), 10, 64)
		return number, err == nil
	}
	return number, length > 0
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// digits consumes a run of digits, and reports whether there was at least one.
func (s *scanner) digits() bool {
	start := s.at
	for s.at < len(s.src) && isDigit(s.src[s.at]) {
		s.at++
	}
	return s.at > start
}

// skip checks and consumes any value.
func (s *scanner) skip() (ok bool) {
	switch s.peek() {
	case '{':
		ok = s.list('{', '}', s.skipMember)
	case '[':
		ok = s.list('[', ']', s.skip)
	case '"':
		_, ok = s.text()
	case 't', 'f', 'n':
		ok = s.accept("true") || s.accept("false") || s.accept("null")
	default:
		_, ok = s.number()
	}
	return ok
}

func (s *scanner) skipMember() bool {
	_, ok := s.memberName()
	return ok && s.skip()
}
