package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/kafka/client"
)

// request is an HTTP request with the session of its visitor.
type request struct {
	*http.Request
	*session
	// ports asks the processes of apps. It is released when the page has been sent.
	ports *status.Lease
	// show sends data to the browser before the page has all of it. It is nil unless the request is for events.
	show func(data any) error
	// final is set by a page whose data must not be loaded again for further events.
	final bool
}

func (r *request) load(load loader) (any, error) {
	if err := r.callRoll(); err != nil {
		return nil, err
	}
	// A broker can begin to hang right after the roll call. Another roll call ends the requests that wait for it.
	again := time.AfterFunc(r.console.partTimeout, func() { _ = r.callRoll() }) // load reports the errors
	defer again.Stop()
	ctx, cancel := context.WithTimeout(r.Context(), loadTimeout)
	defer cancel()
	return load(ctx, r)
}

// link returns the path that consists of these segments. Browsers and servers remove segments such as "..", which are
// valid names of groups. They get a "~" in front, which [request.name] removes.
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

// name returns a segment of the path.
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

// errorText returns an error without the words that only programmers understand.
func errorText(err error) string {
	return strings.NewReplacer("client: ", "", context.DeadlineExceeded.Error(), "the cluster did not answer in time").Replace(err.Error())
}

// mistake returns the text of an error in the fields of a form, which the page shows next to the form. It returns
// other errors, and all errors of requests for JSON, as they are.
func (r *request) mistake(err error) (string, error) {
	if err != nil && statusOf(err) == http.StatusBadRequest && !wantsJSON(r.Request) {
		return errorText(err), nil
	}
	return "", err
}
