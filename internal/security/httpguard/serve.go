package httpguard

import (
	"context"
	"errors"
	"log"
	"net"
	"net/http"
	"strings"
	"time"
)

// Serve runs a server until ctx ends, and then closes it and its connections. It returns nil unless the listener has failed.
func Serve(ctx context.Context, server *http.Server, l net.Listener) error {
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Shutdown stops a server. Requests that are still open after the grace period fail.
func Shutdown(server *http.Server, grace time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	if server.Shutdown(ctx) != nil {
		return server.Close()
	}
	return nil
}

// ErrorLog returns an [http.Server.ErrorLog] that passes each message to report. It is the only place where a server reports
// failed TLS handshakes and panics in handlers.
func ErrorLog(report func(message string)) *log.Logger { return log.New(reporter(report), "", 0) }

type reporter func(message string)

func (report reporter) Write(message []byte) (int, error) {
	report(strings.TrimSpace(string(message)))
	return len(message), nil
}
