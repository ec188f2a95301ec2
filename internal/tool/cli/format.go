package cli

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/leatlog/leat/internal/plan"
)

// formatHelp documents --format.
const formatHelp = `format of a record:
  %t topic      %p partition  %o offset     %T timestamp (ms)
  %k key        %s value      %h headers    (null is NULL; headers name=value,...)
  %K, %S        length of key and value, -1 for null
  %%            a percent sign; \n \t \r \0 \\ \xHH as in C`

// format is a parsed --format.
type format []part

// part is literal text, followed by a directive.
type part struct {
	text      []byte
	directive byte // the letter after %, or 0 in the last part
}

// parseFormat reads a format string.
func parseFormat(s string) (f format, err error) {
	var text []byte // the literal text since the last directive
	for rest := s; rest != ""; {
		if rest[0] == '%' || strings.HasPrefix(rest, `\0`) {
			switch {
			case rest[0] == '\\':
				text = append(text, 0)
			case len(rest) == 1:
				return nil, fmt.Errorf("--format %q ends in the middle of a directive", s)
			case rest[1] == '%':
				text = append(text, '%')
			case strings.IndexByte("tpoTkshKS", rest[1]) >= 0:
				f = append(f, part{text: text, directive: rest[1]})
				text = nil
			default:
				return nil, fmt.Errorf("--format %q: unknown directive %%%c: use %%t %%p %%o %%T %%k %%s %%h %%K %%S or %%%%", s, rest[1])
			}
			rest = rest[2:]
			continue
		}
		char, multibyte, tail, err := strconv.UnquoteChar(rest, 0)
		if err != nil {
			return nil, fmt.Errorf(`--format %q: invalid escape %.4q: use \n \t \r \0 \\ or \xHH`, s, rest)
		}
		rest = tail
		if multibyte {
			text = utf8.AppendRune(text, char)
		} else {
			text = append(text, byte(char))
		}
	}
	return append(f, part{text: text}), nil
}

// appendRecord appends a record in the format.
func (f format) appendRecord(dst []byte, topic string, partition int32, r *plan.Record) []byte {
	for _, p := range f {
		dst = append(dst, p.text...)
		switch p.directive {
		case 't':
			dst = append(dst, topic...)
		case 'p':
			dst = strconv.AppendInt(dst, int64(partition), 10)
		case 'o':
			dst = strconv.AppendInt(dst, r.Offset, 10)
		case 'T':
			dst = strconv.AppendInt(dst, r.Timestamp, 10)
		case 'k':
			dst = appendField(dst, r.Key)
		case 's':
			dst = appendField(dst, r.Value)
		case 'K':
			dst = appendLength(dst, r.Key)
		case 'S':
			dst = appendLength(dst, r.Value)
		case 'h':
			for i, h := range r.Headers {
				if i > 0 {
					dst = append(dst, ',')
				}
				dst = append(append(dst, h.Key...), '=')
				dst = appendField(dst, h.Value)
			}
		}
	}
	return dst
}

func appendField(dst, b []byte) []byte {
	if b == nil {
		return append(dst, "NULL"...)
	}
	return append(dst, b...)
}

func appendLength(dst, b []byte) []byte {
	if b == nil {
		return append(dst, "-1"...)
	}
	return strconv.AppendInt(dst, int64(len(b)), 10)
}
