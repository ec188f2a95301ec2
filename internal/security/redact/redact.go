// Package redact removes the secret parts of URLs from errors.
//
// Any part of a URL after the host can be a credential: a webhook has its token in the path, and many APIs take a key in
// the query. HTTP clients quote the whole URL in their errors, and Leat copies errors to logs, topics and traces. So an
// error is redacted where it enters Leat. For user code, that is usually plan.Catch.
package redact

import (
	"fmt"
	"regexp"
	"strings"
)

const (
	// separator matches "://", also if it is escaped for JSON or for a query.
	separator = `(?i:://|:(?:\\+/|\\+u002f){2}|%3a%2f%2f)`
	scheme    = `[a-zA-Z][a-zA-Z0-9+.-]*` + separator
)

var (
	// anyURL matches a URL in quotes, in escaped quotes, or without quotes. A quoted URL can contain spaces. An unquoted
	// one ends at a space, but doesn't include the punctuation before that space.
	anyURL = regexp.MustCompile(`"` + scheme + `(?:[^"\\\n]|\\.)*"|\\"` + scheme + `.*?[^\\]\\"|` + scheme + `\S*[^\s.,:;)>}"'` + "`]")
	// urlParts captures a URL's opening quote, its scheme, and its host with the port. It skips the user info. The host
	// is empty if it is malformed, since it may then be the start of a password that contains a slash.
	urlParts = regexp.MustCompile(`^(\\?")?(` + scheme + `)(?:[^/?#]*@)?(?:((?:[\pL\d_.-]+|\[[\w:.%]+\])(?::\d+)?)(?:[/?#\\",]|(?i:%2f|%3f)|$))?`)
	// withoutScheme matches the address in the errors of net/http and net/url for a URL that lacks its scheme.
	withoutScheme = regexp.MustCompile(`"(?:[^"\\]|\\.)*"(: (?:unsupported protocol scheme ""|missing protocol scheme|first path segment in URL))`)
)

// Text shortens each URL in text to its scheme, host and port. It leaves file URLs alone, like other paths of files.
func Text(text string) string {
	if !strings.ContainsAny(text, "/%?\\") { // most errors need no regular expression
		return text
	}
	return anyURL.ReplaceAllStringFunc(withoutScheme.ReplaceAllString(text, "the URL$1"), func(url string) string {
		parts := urlParts.FindStringSubmatch(url)
		quote, scheme := parts[1], parts[2]
		host := parts[3]
		if scheme == "file://" {
			return url
		}
		return quote + scheme + host + quote
	})
}

// Error returns an error that wraps err, and whose message has passed through [Text]. If the message has nothing to
// remove, or err is nil, it returns err itself.
func Error(err error) error {
	if err == nil {
		return nil
	}
	original := fmt.Sprint(err) // unlike a direct call, this survives a panic in the Error method
	if text := Text(original); text != original {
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
