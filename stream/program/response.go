package program

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/leatlog/leat/stream/internal/sse"
)

// eventStream is the media type of server-sent events.
const eventStream = "text/event-stream"

// askToRetry responds with an error that will soon pass. A browser's EventSource gives up after any status but 200, and
// reconnects after a stream that ends, so it gets such a stream.
func askToRetry(out http.ResponseWriter, request *http.Request, status int, reason string) {
	if request.Header.Get("Accept") != eventStream {
		http.Error(out, reason, status)
		return
	}
	sse.SetHeaders(out.Header())
	_, _ = io.WriteString(out, sse.Failure(reason)) // fails only if the client is gone
}

// watchedResponse notices if its handler turns it into a stream: server-sent events, or a WebSocket. A stream doesn't end
// by itself, so a stopping program cancels the handler's context, and waits only briefly for the handler to return.
//
// It can also discard a failure, so that another process can answer instead.
type watchedResponse struct {
	http.ResponseWriter
	web    *web
	cancel context.CancelFunc
	// stopWatching is nil unless the response is a stream.
	stopWatching func() bool
	// discardsFailure is asked if the response begins with a status of 500 or more. It may be nil. isDiscarded is its answer.
	discardsFailure func() bool
	isDiscarded     bool
}

func (w *web) watch(out http.ResponseWriter, cancel context.CancelFunc) *watchedResponse {
	w.open.Add(1)
	return &watchedResponse{ResponseWriter: out, web: w, cancel: cancel}
}

func (r *watchedResponse) markAsStream() {
	if r.stopWatching == nil {
		r.stopWatching = context.AfterFunc(r.web.stopping, r.cancel)
		r.web.streams.Add(1)
		r.web.open.Add(-1)
	}
}

func (r *watchedResponse) close() {
	if r.stopWatching != nil {
		r.stopWatching()
		r.web.streams.Add(-1)
	} else {
		r.web.open.Add(-1)
	}
}

// WriteHeader implements [http.ResponseWriter].
func (r *watchedResponse) WriteHeader(status int) {
	if status >= http.StatusInternalServerError && r.discardsFailure != nil {
		r.isDiscarded = r.discardsFailure()
	}
	if status >= http.StatusOK {
		r.discardsFailure = nil
	}
	if !r.isDiscarded {
		r.ResponseWriter.WriteHeader(status)
	}
}

// Write implements [http.ResponseWriter].
func (r *watchedResponse) Write(p []byte) (int, error) {
	r.discardsFailure = nil
	if r.isDiscarded {
		return len(p), nil
	}
	return r.ResponseWriter.Write(p)
}

// restart begins a new response after a discarded one.
func (r *watchedResponse) restart() {
	r.isDiscarded = false
	clear(r.Header())
}

// FlushError supports [http.ResponseController].
func (r *watchedResponse) FlushError() error {
	r.discardsFailure = nil
	if r.isDiscarded {
		return nil
	}
	if strings.HasPrefix(r.Header().Get("Content-Type"), eventStream) {
		r.markAsStream()
	}
	return http.NewResponseController(r.ResponseWriter).Flush()
}

// Flush implements [http.Flusher].
func (r *watchedResponse) Flush() {
	_ = r.FlushError() // the next write will fail too
}

// Hijack implements [http.Hijacker].
func (r *watchedResponse) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	r.markAsStream()
	return http.NewResponseController(r.ResponseWriter).Hijack()
}

// Unwrap supports [http.ResponseController].
func (r *watchedResponse) Unwrap() http.ResponseWriter { return r.ResponseWriter }
