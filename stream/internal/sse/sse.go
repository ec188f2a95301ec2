// Package sse streams server-sent events.
package sse

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"runtime/debug"
	"time"
)

const (
	// writeTimeout limits how long a write to the HTTP client may block.
	writeTimeout = 30 * time.Second
	// heartbeat is how often a stream sends a comment line, which keeps proxies from closing an idle connection.
	heartbeat = 15 * time.Second
	comment   = ":\n\n"
	// readAhead is how many messages may wait for the client. Waiting messages are sent in one packet.
	readAhead = 32
)

// Failure returns the message that ends a stream after an error. A browser will reconnect.
func Failure(reason string) string { return fmt.Sprintf("event: failure\ndata: %q\n\n", reason) }

// SetHeaders marks a response as a stream of events.
func SetHeaders(h http.Header) {
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // by default, nginx holds a response back until its buffer is full
}

var errCannotFlush = errors.New("the response can't be streamed: if middleware wraps the http.ResponseWriter, give the wrapper an Unwrap method")

// Serve responds with a stream of encoded messages, until they end, ctx ends or the client is gone. It returns an error only if
// w can't stream at all.
//
// It iterates on another goroutine, and doesn't wait for that goroutine. So the iteration must end when the request does.
func Serve(ctx context.Context, w http.ResponseWriter, messages iter.Seq[string]) error {
	SetHeaders(w.Header())
	control := http.NewResponseController(w)
	// The first flush is how package program recognizes a stream, so it mustn't wait for a message.
	if errors.Is(control.Flush(), http.ErrNotSupported) {
		http.Error(w, errCannotFlush.Error(), http.StatusInternalServerError)
		return errCannotFlush
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	waiting := make(chan string, readAhead)
	panicked := make(chan string, 1)
	go func() {
		defer close(waiting)
		defer func() {
			if value := recover(); value != nil {
				panicked <- fmt.Sprintf("%v\n%s", value, debug.Stack())
			}
		}()
		for message := range messages {
			select {
			case waiting <- message:
			case <-ctx.Done():
				return
			}
		}
	}()
	ticker := time.NewTicker(heartbeat)
	defer ticker.Stop()
	for message, open := comment, true; open; {
		_ = control.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only if the ResponseWriter doesn't support deadlines
		if _, err := io.WriteString(w, message); err != nil {
			return nil
		}
		if len(waiting) == 0 && control.Flush() != nil {
			return nil
		}
		select {
		case message, open = <-waiting:
		case <-ticker.C:
			message = comment
		case <-ctx.Done():
			return nil
		}
	}
	select {
	case value := <-panicked: // from a user's serde, for example. Here it ends only the request, and not the process.
		panic(value)
	default:
		return nil
	}
}
