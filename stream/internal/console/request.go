package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// request is an HTTP request with the session of its visitor.
type request struct {
	*http.Request
	*session
	// ports is used to query apps' processes. It is released once the page has been sent.
	ports *status.Lease
	// show pushes partial results to the browser. It is nil except in requests for server-sent events.
	show func(data any) error
	// final is set by pages that load only once and don't receive live updates.
	final bool
}

func (r *request) load(load loader) (any, error) {
	if err := r.callRoll(); err != nil {
		return nil, err
	}
	// A broker may hang just after the reachability check. Repeating the check cancels any requests stuck on that broker.
	again := time.AfterFunc(r.console.partTimeout, func() { _ = r.callRoll() }) // load reports the errors
	defer again.Stop()
	ctx, cancel := context.WithTimeout(r.Context(), loadTimeout)
	defer cancel()
	return load(ctx, r)
}

// link joins segments into an escaped URL path. Names such as ".." are valid for groups, but browsers and servers
// would strip them from a path. link therefore prefixes them with "~", which [request.name] removes.
func link(segments ...any) string {
	var path strings.Builder
	for _, segment := range segments {
		text := fmt.Sprint(segment)
		if strings.Trim(text, "./") == "" || text[0] == '~' {
			text = "~" + text
		}
		path.WriteString("/" + url.PathEscape(text))
	}
	return path.String()
}

// name returns the value of a path wildcard, without the "~" prefix that [link] may have added.
func (r *request) name(wildcard string) string { return strings.TrimPrefix(r.PathValue(wildcard), "~") }

// topic returns a topic that exists and is not excluded.
func (s *session) topic(ctx context.Context, name string) (*client.Topic, error) {
	if !s.console.excludes(name) {
		if topics, err := s.client.Topics(ctx, name); err != nil || topics[name] != nil {
			return topics[name], err
		}
	}
	return nil, notFound("topic %q does not exist, or is excluded from the console", name)
}

// statusError is an error with its HTTP status.
type statusError struct {
	status int
	text   string
}

// Error implements error.
func (e statusError) Error() string { return e.text }

func invalid(format string, args ...any) error {
	return statusError{http.StatusBadRequest, fmt.Sprintf(format, args...)}
}

func notFound(format string, args ...any) error {
	return statusError{http.StatusNotFound, fmt.Sprintf(format, args...)}
}

func statusOf(err error) int {
	var known statusError
	switch {
	case errors.As(err, &known):
		return known.status
	case errors.Is(err, client.ErrNotAuthorized):
		return http.StatusForbidden
	case errors.Is(err, client.ErrUnknownTopic), errors.Is(err, client.ErrUnknownGroup):
		return http.StatusNotFound
	case errors.Is(err, client.ErrGroupNotEmpty):
		return http.StatusConflict
	}
	return http.StatusBadGateway
}

// errorText formats an error for display, replacing Go jargon such as "context deadline exceeded".
func errorText(err error) string {
	return strings.NewReplacer("client: ", "", context.DeadlineExceeded.Error(), "the cluster did not answer in time").Replace(err.Error())
}

// mistake converts a form validation error into a message to show next to the form. Other errors, and all errors in
// JSON requests, are returned unchanged.
func (r *request) mistake(err error) (string, error) {
	if err != nil && statusOf(err) == http.StatusBadRequest && !wantsJSON(r.Request) {
		return errorText(err), nil
	}
	return "", err
}
