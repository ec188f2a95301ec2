package serde

import (
	"encoding/binary"
	"math"
	"math/bits"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// jsonScanner reads the tokens of RFC 8259 for the fast path, see [jsonType]. Its methods report whether the input
// continues with what they read.
type jsonScanner struct {
	src []byte
	pos int
	// unescaped has the last string with escape sequences.
	unescaped []byte
	// skipped is set once skip was called.
	skipped bool
}

// peek skips white space. It returns the next byte, or 0 at the end.
func (s *jsonScanner) peek() byte {
	for ; s.pos < len(s.src); s.pos++ {
		if c := s.src[s.pos]; c > ' ' || c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}
	return 0
}

// take skips white space, and reads c if that is the next byte.
func (s *jsonScanner) take(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.pos++
	return true
}

// literal reads text if the input continues with it. It skips no white space.
func (s *jsonScanner) literal(text string) bool {
	end := s.pos + len(text)
	if end > len(s.src) || string(s.src[s.pos:end]) != text {
		return false
	}
	s.pos = end
	return true
}

// number reads a number, and returns nil if there is none. It skips no white space.
func (s *jsonScanner) number() []byte {
	start := s.pos
	s.literal("-")
	if !s.literal("0") && !s.digits() || s.literal(".") && !s.digits() {
		return nil
	}
	if s.literal("e") || s.literal("E") {
		if !s.literal("+") {
			s.literal("-")
		}
		if !s.digits() {
			return nil
		}
	}
	return s.src[start:s.pos]
}

// natural reads the digits of an integer that fits into 64 bits.
func (s *jsonScanner) natural() (n uint64, ok bool) {
	if s.literal("0") {
		return 0, true
	}
	start, end := s.pos, s.pos
	for ; end < len(s.src) && s.src[end]-'0' <= 9; end++ {
		digit := uint64(s.src[end] - '0')
		if n > math.MaxUint64/10 || n*10+digit < digit {
			return 0, false
		}
		n = n*10 + digit
	}
	s.pos = end
	return n, end > start
}

func (s *jsonScanner) digits() bool {
	start, end := s.pos, s.pos
	for end < len(s.src) && s.src[end]-'0' <= 9 {
		end++
	}
	s.pos = end
	return end > start
}

// ascii reads the characters of a string up to the first quote, backslash, control character or byte that is not ASCII.
func (s *jsonScanner) ascii() []byte {
	const ones, highBits = 0x0101010101010101, 0x8080808080808080
	rest, n := s.src[s.pos:], 0
	for ; n+8 <= len(rest); n += 8 {
		// This tests eight bytes at once. A subtraction sets the high bit of a byte that is too small for it, and the XOR
		// turns the wanted character into zero. A borrow only affects the bytes after the first match.
		w := binary.LittleEndian.Uint64(rest[n:])
		if found := (w | (w - ' '*ones) | ((w ^ '"'*ones) - ones) | ((w ^ '\\'*ones) - ones)) & highBits; found != 0 {
			n += bits.TrailingZeros64(found) / 8
			s.pos += n
			return rest[:n]
		}
	}
	for n < len(rest) && rest[n] >= ' ' && rest[n] < utf8.RuneSelf && rest[n] != '"' && rest[n] != '\\' {
		n++
	}
	s.pos += n
	return rest[:n]
}

// asciiText reads a string that has only ASCII characters and no escape sequences. The result is a part of the input.
func (s *jsonScanner) asciiText() ([]byte, bool) {
	if !s.take('"') {
		return nil, false
	}
	text := s.ascii()
	return text, s.literal(`"`)
}

// text reads a string of valid Unicode. The result is valid until the next call.
func (s *jsonScanner) text() ([]byte, bool) {
	if !s.take('"') {
		return nil, false
	}
	text := s.ascii()
	if s.literal(`"`) {
		return text, true
	}
	if s.unescaped == nil {
		s.unescaped = make([]byte, 0, 128)
	}
	for text = append(s.unescaped[:0], text...); !s.literal(`"`); text = append(text, s.ascii()...) {
		r, ok := s.character()
		if !ok {
			return nil, false
		}
		text = utf8.AppendRune(text, r)
	}
	s.unescaped = text
	return text, true
}

// character reads an escape sequence, or a character that is not ASCII.
func (s *jsonScanner) character() (rune, bool) {
	if r, ok := s.codeUnit(); ok {
		if !utf16.IsSurrogate(r) {
			return r, true
		}
		low, _ := s.codeUnit()
		r = utf16.DecodeRune(r, low)
		return r, r != utf8.RuneError
	}
	rest := s.src[s.pos:]
	if len(rest) >= 2 && rest[0] == '\\' {
		i := strings.IndexByte(escapeLetters, rest[1])
		if i < 0 {
			return 0, false
		}
		s.pos += 2
		return rune(escapedCharacters[i]), true
	}
	r, size := utf8.DecodeRune(rest)
	s.pos += size
	return r, size > 1
}

// A backslash and one of escapeLetters stands for the character at the same index of escapedCharacters.
const escapeLetters, escapedCharacters = `"\/bfnrt`, "\"\\/\b\f\n\r\t"

// codeUnit reads an escape sequence such as \u00e9.
func (s *jsonScanner) codeUnit() (rune, bool) {
	rest := s.src[s.pos:]
	if len(rest) < 6 || string(rest[:2]) != `\u` {
		return 0, false
	}
	n, err := strconv.ParseUint(string(rest[2:6]), 16, 16)
	if err != nil {
		return 0, false
	}
	s.pos += 6
	return rune(n), true
}

// skip reads any valid value.
func (s *jsonScanner) skip(depth int) bool {
	s.skipped = true
	switch s.peek() {
	case '"':
		_, ok := s.text()
		return ok
	case '[':
		return s.skipElements(']', depth+1)
	case '{':
		return s.skipElements('}', depth+1)
	case 't', 'f', 'n':
		return s.literal("true") || s.literal("false") || s.literal("null")
	}
	return s.number() != nil
}

// skipElements reads an array or an object, from its first byte to the byte end.
func (s *jsonScanner) skipElements(end byte, depth int) bool {
	if s.pos++; depth > maxJSONDepth {
		return false
	}
	if s.take(end) {
		return true
	}
	for more := true; more; more = s.take(',') {
		if end == '}' {
			if _, ok := s.text(); !ok || !s.take(':') {
				return false
			}
		}
		if !s.skip(depth) {
			return false
		}
	}
	return s.take(end)
}
