package rollup

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/metric"
)

// selector selects the series whose labels satisfy all of its matchers. The parser of Prometheus would link most of Prometheus.
type selector []matcher

type matcher struct {
	name, operator, value string
	pattern               *regexp.Regexp // nil for = and !=
}

const quotedText = `"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` + "`[^`]*`"

var (
	selectorSyntax = regexp.MustCompile(`(?s)^\s*([a-zA-Z_:][a-zA-Z0-9_:]*)?\s*(?:\{(.*)\})?\s*$`)
	matcherSyntax  = regexp.MustCompile(`^([a-zA-Z_][a-zA-Z0-9_]*|` + quotedText + `)\s*(=~|!~|!=|=)\s*(` + quotedText + `)\s*(?:,\s*|$)`)
	// quotedName is how PromQL writes the name of a metric with other characters, as in {"http.requests", job="api"}.
	quotedName = regexp.MustCompile(`^(?:` + quotedText + `)\s*(?:,|$)`)
)

func parseSelector(text string) (s selector, err error) {
	const example = `http_requests_total{job="api", status=~"5.."}`
	parts := selectorSyntax.FindStringSubmatch(text)
	if parts == nil {
		return nil, fmt.Errorf("%q is not a selector: write it like %s", text, example)
	}
	if parts[1] != "" {
		s = selector{{name: metric.NameLabel, operator: "=", value: parts[1]}}
	}
	for rest := strings.TrimSpace(parts[2]); rest != ""; {
		if quotedName.MatchString(rest) {
			rest = metric.NameLabel + "=" + rest
		}
		found := matcherSyntax.FindStringSubmatch(rest)
		if found == nil {
			return nil, fmt.Errorf("expected a label, one of = != =~ !~ and a value in quotes, but found %q: write it like %s", rest, example)
		}
		name, nameErr := unquote(found[1])
		value, valueErr := unquote(found[3])
		if nameErr != nil || valueErr != nil {
			return nil, fmt.Errorf("%s has an invalid escape sequence: write a backslash twice, or use backquotes", found[0])
		}
		m := matcher{name: name, operator: found[2], value: value}
		if strings.HasSuffix(m.operator, "~") {
			if _, err = regexp.Compile(value); err == nil { // alone, so that the error shows only what the user wrote
				m.pattern, err = regexp.Compile("^(?s:" + value + ")$")
			}
			if err != nil {
				return nil, fmt.Errorf("the pattern of label %s is invalid: %w", name, err)
			}
		}
		s, rest = append(s, m), rest[len(found[0]):]
	}
	if len(s) == 0 {
		return nil, errors.New("the rule selects no series: give it a selector such as " + example)
	}
	return s, nil
}

// unquote removes the quotes from a text, if it has any.
func unquote(text string) (string, error) {
	if text[0] == '`' {
		return strconv.Unquote(text)
	}
	if text[0] != '"' && text[0] != '\'' {
		return text, nil
	}
	var out strings.Builder
	for rest := text[1 : len(text)-1]; rest != ""; {
		r, _, tail, err := strconv.UnquoteChar(rest, text[0])
		if err != nil {
			return "", err
		}
		out.WriteRune(r)
		rest = tail
	}
	return out.String(), nil
}

// matches reports whether a series is selected. A missing label has the empty value.
func (s selector) matches(labels metric.Labels) bool {
	for _, m := range s {
		value := labels.Get(m.name)
		equal := value == m.value
		if m.pattern != nil {
			equal = m.pattern.MatchString(value)
		}
		if equal == (m.operator[0] == '!') {
			return false
		}
	}
	return true
}

// String returns a text that does not depend on spaces, quotes and the order of the matchers.
func (s selector) String() string {
	var texts []string
	for _, m := range s {
		texts = append(texts, strconv.Quote(m.name)+m.operator+strconv.Quote(m.value))
	}
	slices.Sort(texts)
	return strings.Join(texts, ",")
}
