package console

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file implements record filter expressions:
//
//	or         = and {"or" and}
//	and        = condition {"and" condition}
//	condition  = "not" condition | "(" or ")" | field operator literal | text
//	field      = ("key" | "value") {"." name | "[" index "]"} | "header." name | "partition" | "offset" | "timestamp"
//	operator   = "==" | "!=" | "<" | "<=" | ">" | ">=" | "contains" | "matches"
//
// Bare text matches any record whose key, value or headers contain it. Evaluation takes time linear in the size of
// the record.

// maxFilterLength bounds an expression's nesting depth, and maxInstructions bounds its cost per byte of a record.
const maxFilterLength, maxInstructions = 1000, 1000

// recordFilter reports whether a record matches.
type recordFilter func(*filterInput) bool

// parseFilter compiles an expression. An empty one selects all records.
func parseFilter(expression string) (recordFilter, error) {
	if len(expression) > maxFilterLength {
		return nil, fmt.Errorf("the filter is too long: use at most %d bytes", maxFilterLength)
	}
	tokens := regexp.MustCompile(`"(?:\\.|[^"\\])*"|'[^']*'|[=!<>]=?|[^\s"'=!<>()]+|\S`)
	p := filterParser{tokens: tokens.FindAllString(expression, -1)}
	if len(p.tokens) == 0 {
		return func(*filterInput) bool { return true }, nil
	}
	f := p.or()
	if len(p.tokens) > 0 {
		p.fail("unexpected %q: join conditions with `and` or `or`, and quote text that has spaces", p.tokens[0])
	}
	if p.err != nil {
		return nil, p.err
	}
	return f, nil
}

// filterParser is a recursive descent parser. It records only its first error, after which its results must be
// ignored.
type filterParser struct {
	tokens []string
	err    error
	// instructions is the size of all regular expressions so far.
	instructions int
}

func (p *filterParser) fail(format string, args ...any) {
	p.tokens = nil
	if p.err == nil {
		p.err = fmt.Errorf("invalid filter: "+format, args...)
	}
}

// accept consumes and returns the next token if it is one of words, and otherwise returns "".
func (p *filterParser) accept(words ...string) string {
	if len(p.tokens) == 0 || !slices.Contains(words, strings.ToLower(p.tokens[0])) {
		return ""
	}
	word := strings.ToLower(p.tokens[0])
	p.tokens = p.tokens[1:]
	return word
}

func (p *filterParser) or() recordFilter {
	left := p.and()
	if p.accept("or", "||") == "" {
		return left
	}
	right := p.or()
	return func(r *filterInput) bool { return left(r) || right(r) }
}

func (p *filterParser) and() recordFilter {
	left := p.condition()
	if p.accept("and", "&&") == "" {
		return left
	}
	right := p.and()
	return func(r *filterInput) bool { return left(r) && right(r) }
}

func (p *filterParser) condition() recordFilter {
	if p.accept("not", "!") != "" {
		inner := p.condition()
		return func(r *filterInput) bool { return !inner(r) }
	}
	if p.accept("(") != "" {
		inner := p.or()
		if p.accept(")") == "" {
			p.fail("a parenthesis is not closed: add `)`")
		}
		return inner
	}
	name, _ := p.literal()
	operator := p.accept("==", "=", "!=", "<", "<=", ">", ">=", "contains", "matches")
	if operator == "" {
		return func(r *filterInput) bool { return r.contains(name) }
	}
	get := fieldOf(name)
	if get == nil {
		p.fail("unknown field %q: use key, value, value.NAME, header.NAME, partition, offset or timestamp", name)
	}
	want, quoted := p.literal()
	if name == "timestamp" {
		want = p.milliseconds(want)
		quoted = false
	}
	if operator == "!=" {
		equal := p.comparison(get, "==", want, quoted)
		return func(r *filterInput) bool { return !equal(r) }
	}
	return p.comparison(get, operator, want, quoted)
}

// literal consumes a bare word or a quoted string.
func (p *filterParser) literal() (text string, quoted bool) {
	if len(p.tokens) == 0 {
		p.fail("it ends too early: add a value or a condition")
		return "", false
	}
	text = p.tokens[0]
	p.tokens = p.tokens[1:]
	switch {
	case text == `"` || text == "'":
		p.fail("a quote is not closed: add `%s`", text)
	case text[0] == '\'':
		return text[1 : len(text)-1], true
	case text[0] == '"':
		unquoted, err := strconv.Unquote(text)
		if err != nil {
			p.fail("invalid escape in %s: use single quotes for text with backslashes", text)
		}
		return unquoted, true
	case strings.ContainsAny(text, "=!<>()"):
		p.fail("unexpected %q: write a field or a value there", text)
	}
	return text, false
}

func (p *filterParser) milliseconds(text string) string {
	for _, layout := range []string{time.RFC3339, time.DateTime, time.DateOnly} {
		if at, err := time.Parse(layout, text); err == nil {
			return strconv.FormatInt(at.UnixMilli(), 10)
		}
	}
	if _, err := strconv.ParseInt(text, 10, 64); err != nil {
		p.fail("invalid time %q: use a time such as 2026-01-31T15:04:05Z, or milliseconds", text)
	}
	return text
}

func (p *filterParser) comparison(get filterField, operator, want string, quoted bool) recordFilter {
	var test func(r *filterInput, text string) bool
	switch {
	case operator == "contains":
		test = func(_ *filterInput, text string) bool { return strings.Contains(text, want) }
	case operator == "matches":
		pattern := p.pattern(want)
		test = func(r *filterInput, text string) bool { return r.matches(pattern, text) }
	case operator[0] == '=' && want == "null" && !quoted:
		return func(r *filterInput) bool {
			_, found := get(r)
			return !found
		}
	default:
		compare := comparer(want, quoted)
		test = func(_ *filterInput, text string) bool {
			order, ok := compare(text)
			return ok && strings.IndexByte(operator, "<=>"[order+1]) >= 0
		}
	}
	return func(r *filterInput) bool {
		text, found := get(r)
		return found && test(r, text)
	}
}

func (p *filterParser) pattern(text string) *regexp.Regexp {
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		p.fail("%v", err)
		return nil
	}
	p.instructions += instructions(parsed)
	if p.instructions > maxInstructions {
		p.fail("the regular expression is too complex: use smaller repetitions")
		return nil
	}
	return regexp.MustCompile(text)
}

// instructions estimates the size of a compiled expression. Compiling it to find out could take hundreds of megabytes.
func instructions(r *syntax.Regexp) int {
	if r.Op == syntax.OpLiteral {
		return len(r.Rune)
	}
	n := 0
	for _, sub := range r.Sub {
		n += instructions(sub)
	}
	return 1 + n*max(1, r.Min, r.Max) // can't overflow: the parser limits nested repetitions to 1,000 in total
}

// comparer returns a function that compares its argument with want. If want is an unquoted number, the comparison is
// numeric, and ok is false for non-numbers.
func comparer(want string, quoted bool) func(string) (order int, ok bool) {
	number, err := strconv.ParseFloat(want, 64)
	if quoted || err != nil {
		return func(text string) (int, bool) { return strings.Compare(text, want), true }
	}
	integer, notInteger := strconv.ParseInt(want, 10, 64)
	return func(text string) (int, bool) {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil && notInteger == nil {
			return cmp.Compare(n, integer), true // compare as integers, because float64 would round large IDs
		}
		f, err := strconv.ParseFloat(text, 64)
		return cmp.Compare(f, number), err == nil && !math.IsNaN(f)
	}
}
