package httpguard

import (
	"context"
	"net"
)

// This file lets a broker's admin port tell the web console who sent a request. It lives here so that the broker
// doesn't import the console, which would link the console into every program that embeds a broker.

// CallerBootstrap is the address to pass to [Caller.Dial] to reach the node that received the request.
const CallerBootstrap = "local:0"

// Caller is the sender of an HTTP request.
type Caller struct {
	// Principal is "" if the caller has not logged in.
	Principal string
	// Dial connects to one of the cluster's brokers with the caller's permissions. The connection needs neither TLS nor
	// SASL. Dial remains usable after the request has ended.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

type callerKey struct{}

// WithCaller returns a context that carries c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the Caller stored in ctx by [WithCaller]. It panics if there is none.
func CallerOf(ctx context.Context) Caller { return ctx.Value(callerKey{}).(Caller) }
