package member

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/engine/assign"
)

// connectTimeout limits the time for a connection and its greeting.
const connectTimeout = 5 * time.Second

// livenessEndpoint identifies a [LivenessListener]. The token isn't secret. It only distinguishes the listener from
// others that reuse its address.
type livenessEndpoint assign.Endpoint

// Answers reports whether the listener answers before ctx ends.
func (e livenessEndpoint) Answers(ctx context.Context) bool {
	conn, err := e.connect(ctx)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// Watch waits until the listener has ended and returns true, or until ctx ends and returns false. It calls tried with
// the result of each connection attempt, up to the first one that succeeds.
//
// A refused connection counts only if the listener has answered before. Otherwise the address may mean something else
// on this host, like a loopback address, or a firewall may reject it.
func (e livenessEndpoint) Watch(ctx context.Context, tried func(error)) (ended bool) {
	answered := false
	backoff := pause.Backoff{First: 5 * time.Millisecond, Longest: 10 * time.Second}
	for delay := backoff.First; ctx.Err() == nil; delay = backoff.Next(delay) {
		conn, err := e.connect(ctx)
		if !answered && ctx.Err() == nil {
			tried(err)
		}
		switch {
		case err == nil:
			answered, delay = true, backoff.First
			hold(ctx, conn)
		case answered && errors.Is(err, syscall.ECONNREFUSED):
			return true
		}
		pause.For(ctx, delay)
	}
	return false
}

// connect returns a connection on which the listener has sent its token.
func (e livenessEndpoint) connect(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", e.Address)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	token := make([]byte, len(e.Token))
	if _, err := io.ReadFull(conn, token); err != nil || string(token) != e.Token {
		_ = conn.Close()
		return nil, fmt.Errorf("the program at %s did not send the expected greeting", e.Address)
	}
	return conn, nil
}
