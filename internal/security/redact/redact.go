// Package redact removes the secret parts of URLs from errors.
//
// Any part of a URL after the host can be a credential: a webhook has its token in the path, and many APIs take a key in
// the query. HTTP clients quote the whole URL in their errors, and Leat copies errors to logs, topics and traces. So an
// error is redacted where it enters Leat. For user code, that is usually plan.Catch.
package redact

import (
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

const (
	// scheme includes "://", also if that is escaped for JSON or for a query.
	scheme = `[a-zA-Z][a-zA-Z0-9+.-]*(?i:://|:(?:\\+/|\\+u002f){2}|%3a%2f%2f)`
	// inQuotes matches the rest of a string that was printed with %q. inEscapedQuotes does so if the whole message was then
	// quoted again. A message that was cut short lacks the closing quote.
	inQuotes        = `(?:[^"\\]|\\.)*(?:"|\\?$)`
	inEscapedQuotes = `(?:[^\\]|\\[^\\"]|\\\\\\?.)*(?:\\"|\\*$)`
	quoted          = `("` + inQuotes + `|\\"` + inEscapedQuotes + `)`
	// unquoted matches the rest of a URL up to a space, without the punctuation before that space. If a colon is followed by
	// something other than a port, a password has begun, which may contain spaces.
	unquoted = `(?:[\w.-]*:[^\s\d][^@\n]*@)?\S*[^\s.,:;)>}"'\\` + "`]"
)

// places lists where a message has a URL or a piece of one, which each pattern captures as its first group. Libraries quote
// malformed URLs too, so their messages are recognized by the words around the URL.
var places = []*regexp.Regexp{
	// net/http and net/url quote the URL, and then the piece of it that is wrong.
	regexp.MustCompile(`(?:Get|Head|Post|Put|Patch|Delete|Options) ` + quoted + `(?::|$)`),
	regexp.MustCompile(`parse ` + quoted + `: (?:net/url|missing|first path|invalid (?:port|UR[LI]|host|IP|character \\?"))`),
	regexp.MustCompile(`(?:Location header |protocol scheme |invalid port |URL escape |ParseAddr\(|\(at )` + quoted),
	// pgx does the same without escaping quotes, so these patterns extend to the last one.
	regexp.MustCompile("(?s)(?:cannot parse|failed to connect to) (`.*`):"),
	regexp.MustCompile(`(?s)failed to parse as \S+ \(.*?(".*")`),
	// Any other URL is recognized by its scheme.
	regexp.MustCompile(`("` + scheme + inQuotes + `|\\"` + scheme + inEscapedQuotes + `|` + scheme + unquoted + `)`),
	// If a URL has lost its host by now, what the client took for the host may be a password.
	regexp.MustCompile(`://\\?": dial tcp: lookup ([^\s:]+)`),
}

var (
	// urlParts captures a URL's scheme, and then its host and port if they are certain. They aren't if an @ follows, since
	// "amqp://abc/def@mq" may have the password "abc/def".
	urlParts = regexp.MustCompile(`^(` + scheme + `)(?:(?:[^/?#]*@)?((?:[\pL\d_.-]+|\[[\w:.%]+\])(?::\d+)?)(?:[/?#][^@]*)?$)?`)
	// filePath matches a file URL that is nothing but a path.
	filePath = regexp.MustCompile(`^file:///[^:?#@]*$`)
)

// origin returns the part of address that is certain to be a scheme, a host and a port.
func origin(address string) string {
	if address == "" || filePath.MatchString(address) {
		return address
	}
	parts := urlParts.FindStringSubmatch(address)
	if parts == nil {
		return "..."
	}
	if _, err := url.Parse(address); err != nil {
		return parts[1]
	}
	return parts[1] + parts[2]
}

// Text shortens each URL in text to its scheme, host and port. If a URL is malformed, at most its scheme remains. Text leaves
// file URLs alone, like other paths of files.
func Text(text string) string {
	if !strings.ContainsAny(text, "/%\\\"`") { // most errors need no regular expression
		return text
	}
	for _, place := range places {
		text = place.ReplaceAllStringFunc(text, func(match string) string {
			at := place.FindStringSubmatchIndex(match)
			found := match[at[2]:at[3]]
			address := strings.Trim(found, `\"`) // the quotes stay
			return match[:at[2]] + strings.Replace(found, address, origin(address), 1) + match[at[3]:]
		})
	}
	return text
}

// withoutKnownURLs shortens the URLs of all [url.Error] values in err's tree, however text has worded them.
func withoutKnownURLs(text string, err error) (result string) {
	result = text
	defer func() { _ = recover() }() // user code can return a nil pointer as an error, whose Unwrap method panics
	if e, ok := err.(*url.Error); ok {
		result = strings.ReplaceAll(result, strconv.Quote(e.URL), strconv.Quote(origin(e.URL)))
		if strings.ContainsAny(e.URL, "?#@") || strings.Contains(e.URL, ":/") { // anything else could be part of other words
			result = strings.ReplaceAll(result, e.URL, origin(e.URL))
		}
	}
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		result = withoutKnownURLs(result, e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, cause := range e.Unwrap() {
			result = withoutKnownURLs(result, cause)
		}
	}
	return result
}

// Error returns an error that wraps err, and whose message has passed through [Text]. If the message has nothing to
// remove, or err is nil, it returns err itself.
func Error(err error) error {
	if err == nil {
		return nil
	}
	original := fmt.Sprint(err) // unlike a direct call, this survives a panic in the Error method
	if text := Text(withoutKnownURLs(original, err)); text != original {
		return &redacted{text, err}
	}
	return err
}

type redacted struct {
	text  string
	cause error
}

func (e *redacted) Error() string { return e.text }
func (e *redacted) Unwrap() error { return e.cause }
