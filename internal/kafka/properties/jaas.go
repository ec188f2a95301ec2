package properties

import (
	"errors"
	"fmt"
	"strings"
)

// parseJAAS returns the options in a sasl.jaas.config value, which has the form
//
//	class flag name=value name="value"...;
//
// It accepts the same syntax as Kafka, which uses java.io.StreamTokenizer. A value must be quoted if it starts with a
// digit, or contains anything other than letters, digits, '_', '-', '.' and '$'. The class is ignored, because the
// mechanism is set separately.
func parseJAAS(text string) (map[string]string, error) {
	t := tokenizer{rest: []rune(text)}
	class, flag := t.next(), t.next()
	if class.kind != word || flag.kind != word {
		return nil, errors.New(`begin with the login module and "required"`)
	}
	switch strings.ToLower(flag.text) {
	case "required", "requisite", "sufficient", "optional":
	default:
		return nil, fmt.Errorf(`unexpected %q after the login module: write "required" there`, flag.text)
	}
	options := make(map[string]string)
	for name := t.next(); name.kind != ';'; name = t.next() {
		if name.kind == 0 {
			return nil, errors.New("the final semicolon is missing")
		}
		if name.kind != word || t.next().kind != '=' {
			return nil, errors.New(`write options as name="value", with a semicolon after the last one`)
		}
		value := t.next()
		if value.kind != word {
			return nil, fmt.Errorf("the value of %s is missing or needs double quotes", name.text)
		}
		options[name.text] = value.text
	}
	if t.next().kind != 0 {
		return nil, errors.New("unexpected text after the semicolon: use one login module")
	}
	return options, nil
}

// token is a JAAS token. Its kind is word, a punctuation character, or 0 at the end of the input.
type token struct {
	kind rune
	text string
}

const word rune = -1

type tokenizer struct{ rest []rune }

func (t *tokenizer) next() token {
	t.skipBlanksAndComments()
	if len(t.rest) == 0 {
		return token{}
	}
	c := t.rest[0]
	switch {
	case c == '"' || c == '\'':
		return t.quoted(c)
	case !inWord(c) || strings.ContainsRune("0123456789.-", c): // Java would parse a number here
		t.rest = t.rest[1:]
		return token{kind: c}
	}
	n := 1
	for n < len(t.rest) && inWord(t.rest[n]) {
		n++
	}
	text := string(t.rest[:n])
	t.rest = t.rest[n:]
	return token{word, text}
}

func inWord(c rune) bool {
	letter := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
	digit := c >= '0' && c <= '9'
	return letter || digit || c >= 160 || strings.ContainsRune("_$.-", c)
}

// quoted reads a string up to the closing quote or the end of the line. It supports Java's backslash escapes,
// including octal ones.
func (t *tokenizer) quoted(quote rune) token {
	var text []rune
	for t.rest = t.rest[1:]; len(t.rest) > 0 && t.rest[0] != '\n' && t.rest[0] != '\r'; t.rest = t.rest[1:] {
		c := t.rest[0]
		if c == quote {
			t.rest = t.rest[1:]
			break
		}
		if c == '\\' && len(t.rest) > 1 {
			t.rest = t.rest[1:]
			c = t.rest[0]
			if c >= '0' && c <= '7' {
				text = append(text, t.octal())
				continue
			}
			c = escaped(c, "abfnrtv", "\a\b\f\n\r\t\v")
		}
		text = append(text, c)
	}
	return token{word, string(text)}
}

// octal reads an octal escape of up to \377. The caller consumes the last digit.
func (t *tokenizer) octal() rune {
	digits := 0
	value := rune(0)
	limit := 2
	if t.rest[0] <= '3' {
		limit = 3
	}
	for digits < min(limit, len(t.rest)) && t.rest[digits] >= '0' && t.rest[digits] <= '7' {
		value = value*8 + t.rest[digits] - '0'
		digits++
	}
	t.rest = t.rest[digits-1:]
	return value
}

func (t *tokenizer) skipBlanksAndComments() {
	for len(t.rest) > 0 {
		switch {
		case t.rest[0] <= ' ':
			t.rest = t.rest[1:]
		case t.rest[0] == '/' && len(t.rest) > 1 && t.rest[1] == '*':
			_, rest, _ := strings.Cut(string(t.rest[2:]), "*/")
			t.rest = []rune(rest)
		case t.rest[0] == '/':
			_, rest, _ := strings.Cut(string(t.rest), "\n")
			t.rest = []rune(rest)
		default:
			return
		}
	}
}
