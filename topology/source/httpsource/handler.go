package httpsource

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/leatlog/leat/internal/plan"
)

// Handler turns a POST request into records. body is the request's body, after decompression if the client used gzip.
// r.Body has the bytes as they arrived.
//
// If the source has already stored a request with the same idempotencyKey, it stores nothing and responds with status 200,
// even if the body differs. An empty key turns that check off. To ignore a request, return no values.
//
// If the handler returns an error, the source stores nothing, and responds with status 400 and the error's text. Use
// [Reject] for another status. A panic causes status 500.
//
// The handler runs once for each request, including redeliveries, and is called concurrently. It runs in the process that
// stores the records. If another process has forwarded the request, r still has the client's URL, Host, Header and
// RemoteAddr. r.TLS is always nil, and with [Token], r has no Authorization header. Don't modify the values after you
// have returned them.
type Handler[V any] func(r *http.Request, body []byte) (values []V, idempotencyKey string, err error)

// Handle returns a source that listens at HOST:PORT for POST requests to any path, and passes them to a handler. Use it
// to verify a webhook's signature, to read headers, or to decode a format other than JSON. The source stores the values as JSON.
func Handle[V any](address string, handler Handler[V], opts ...Option) *Source[string, V] {
	s := JSON[V](address, opts...)
	s.handler = handler
	s.hasHandler = true
	return s
}

// HandlerAuthenticates declares that the [Handler] rejects unauthorized requests, for example by verifying a signature.
// The source then doesn't warn about a public port without a [Token], and a port on loopback accepts any host name, so
// that it works behind a tunnel or a reverse proxy. You can't combine this option with Token.
func HandlerAuthenticates() Option { return func(o *options) { o.handlerAuthenticates = true } }

// Reject returns an error with which a [Handler] chooses the response, such as status 401 for a wrong signature, or 503
// if the client should retry. A status outside the range from 400 to 599 becomes 500. The client sees the reason.
func Reject(status int, reason string) error {
	if status < 400 || status > 599 {
		return &rejection{http.StatusInternalServerError, fmt.Sprintf("httpsource.Reject was given status %d, which isn't an error: %s", status, reason)}
	}
	return &rejection{status, reason}
}

type rejection answer

func (r *rejection) Error() string { return r.text }

// refusal returns the answer to a request that couldn't be decoded. If the request isn't at fault, only the log gets the reason.
func (s *server[V]) refusal(err error) answer {
	if r, ok := errors.AsType[*rejection](err); ok {
		return answer{r.status, fmt.Sprintf("%.500s", r)} // the text around a rejection isn't meant for the client
	}
	status := http.StatusServiceUnavailable
	if _, panicked := err.(*plan.PanicError); panicked { // a panic that is wrapped belongs to one record, which the client must correct
		status = http.StatusInternalServerError
	} else if !errors.Is(err, plan.ErrTemporary) {
		return answer{http.StatusBadRequest, fmt.Sprintf("%.500s", err)}
	}
	s.log.Error("the app has failed on a request", "error", err.Error())
	return answer{status, "the app has failed on this request: see its log"}
}
