package metric

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Selector selects the series whose labels satisfy all of its matchers. We parse selectors ourselves, because
// importing Prometheus's parser would link in most of Prometheus.
type Selector []matcher

type matcher struct {
	name, operator, value string
	pattern               *regexp.Regexp // nil for = and !=
}

const quotedText = `"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` + "`[^`]*`"

var (
	selectorSyntax = regexp.MustCompile(`(?s)^\s*([a-zA-Z_:][a-zA-Z0-9_:]*)?\s*(?:\{(.*)\})?\s*$`)
	matcherSyntax  = regexp.MustCompile(`^([a-zA-Z_][a-zA-Z0-9_]*|` + quotedText + `)\s*(=~|!~|!=|=)\s*(` + quotedText + `)\s*(?:,\s*|$)`)
	// quotedName matches PromQL's syntax for metric names with special characters, as in {"http.requests", job="api"}.
	quotedName = regexp.MustCompile(`^(` + quotedText + `)\s*(?:,\s*|$)`)
)

// ParseSelector parses a PromQL series selector.
func ParseSelector(text string) (s Selector, err error) {
	const example = `http_requests_total{job="api", status=~"5.."}`
	parts := selectorSyntax.FindStringSubmatch(text)
	if parts == nil {
		return nil, fmt.Errorf("%q is not a selector: write it like %s", text, example)
	}
	if parts[1] != "" {
		s = Selector{{name: NameLabel, operator: "=", value: parts[1]}}
	}
	for rest := strings.TrimSpace(parts[2]); rest != ""; {
		found := matcherSyntax.FindStringSubmatch(rest)
		if name := quotedName.FindStringSubmatch(rest); name != nil {
			found = []string{name[0], NameLabel, "=", name[1]}
		}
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
			if _, err = regexp.Compile(value); err == nil { // unanchored first, so that errors quote only the user's pattern
				m.pattern, err = regexp.Compile("^(?s:" + value + ")$")
			}
			if err != nil {
				return nil, fmt.Errorf("the pattern of label %s is invalid: %w", name, err)
			}
		}
		s = append(s, m)
		rest = rest[len(found[0]):]
	}
	if len(s) == 0 {
		return nil, errors.New("the rule selects no series: give it a selector such as " + example)
	}
	return s, nil
}

// unquote removes any quotes around text and resolves its escape sequences.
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

// Matches reports whether a series is selected. A missing label has the empty value.
func (s Selector) Matches(labels Labels) bool {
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

// String returns a canonical form of the selector, independent of white space, quoting style and matcher order.
func (s Selector) String() string {
	var texts []string
	for _, m := range s {
		texts = append(texts, strconv.Quote(m.name)+m.operator+strconv.Quote(m.value))
	}
	slices.Sort(texts)
	return strings.Join(texts, ",")
}

// Name returns the exact metric name that the selector requires, or "" if it can match several metrics.
func (s Selector) Name() string {
	if i := slices.IndexFunc(s, func(m matcher) bool { return m.name == NameLabel && m.operator == "=" }); i >= 0 {
		return s[i].value
	}
	return ""
}

// On returns only the matchers whose label name satisfies the predicate.
func (s Selector) On(label func(name string) bool) Selector {
	return slices.DeleteFunc(slices.Clone(s), func(m matcher) bool { return !label(m.name) })
}
