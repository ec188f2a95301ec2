package httpguard

import (
	"context"
	"net"
)

// This file passes the client of a broker's admin port to the web console. So the broker need not import the console,
// and programs that embed a broker do not contain it.

// CallerBootstrap is the address at which [Caller.Dial] reaches the node that has got the request.
const CallerBootstrap = "local:0"

// Caller is the sender of an HTTP request.
type Caller struct {
	// Principal is "" if the caller has not logged in.
	Principal string
	// Dial connects to a broker of the cluster, with the permissions of the caller. The connection needs neither TLS nor SASL.
	// Dial stays valid after the request.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

type callerKey struct{}

// WithCaller returns a context that carries c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the caller of a context from [WithCaller].
func CallerOf(ctx context.Context) Caller { return ctx.Value(callerKey{}).(Caller) }
