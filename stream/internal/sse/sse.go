// Package sse streams server-sent events.
package sse

import (
	"context"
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

// Serve responds with a stream of encoded messages, until they end, ctx ends or the client is gone.
//
// It iterates on another goroutine, and doesn't wait for that goroutine. So the iteration must end when the request does.
func Serve(ctx context.Context, w http.ResponseWriter, messages iter.Seq[string]) {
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
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	control := http.NewResponseController(w)
	ticker := time.NewTicker(heartbeat)
	defer ticker.Stop()
	for message, open := comment, true; open; {
		_ = control.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only if the ResponseWriter doesn't support deadlines
		if _, err := io.WriteString(w, message); err != nil {
			return
		}
		// The first flush is how package program recognizes a stream, so it mustn't wait for a pause in the messages.
		if (len(waiting) == 0 || message == comment) && control.Flush() != nil {
			return
		}
		select {
		case message, open = <-waiting:
		case <-ticker.C:
			message = comment
		case <-ctx.Done():
			return
		}
	}
	select {
	case value := <-panicked: // from a user's serde, for example. Here it ends only the request, and not the process.
		panic(value)
	default:
	}
}
