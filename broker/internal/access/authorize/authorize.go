// Package authorize decides what a client may do, by the ACLs in the metadata of the cluster.
//
// Each API has a rule (rules.go) that runs before its handler. A rule refuses the whole request, or removes the items
// that the client may not use and filters the response. So most handlers know nothing about ACLs. The few that need more
// than the request to decide, or that must not allocate, ask a [Caller] about each resource themselves.
//
// The node that receives a request checks it, and nodes trust each other. If an API has no rule, the broker won't start.
package authorize

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/audit"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Config configures how ACLs apply.
type Config struct {
	Enable        bool     // authorizer.class.name
	SuperUsers    []string // super.users
	AllowEveryone bool     // allow.everyone.if.no.acl.found
}

// Authorizer applies the ACLs to requests. It is safe for concurrent use.
type Authorizer struct {
	Config
	Image func() *metadata.Image // as published on this node
	Audit *audit.Log             // gets the denials; may be nil
}

// Serve answers a request. It must not block.
type Serve = func(context.Context, *wire.Request, wire.Responder)

// Guard returns the function that serves an API under its rule. It panics if the API has no rule, even if ACLs are
// disabled, so that every test notices.
func (a *Authorizer) Guard(key int16, serve Serve) Serve {
	check, ok := rules[kmsg.Key(key)]
	if !ok {
		panic(fmt.Sprintf("authorize: %s has no row in rules", wire.Name(key)))
	}
	if !a.Enable || check == nil {
		return serve
	}
	return func(ctx context.Context, request *wire.Request, respond wire.Responder) {
		s := &screening{a.Caller(request), wire.Screening{Request: request.Body, Respond: respond}}
		if err := check(s, request.Body); err != nil {
			respond(wire.Response{Body: wire.Denial(request.Body, err)})
			return
		}
		s.Pass(func(respond wire.Responder) { serve(ctx, request, respond) })
	}
}

// screening is a request that a rule checks.
type screening struct {
	Caller
	wire.Screening
}

// rule checks a request before its handler gets it. An error refuses the whole request.
type rule func(*screening, kmsg.Request) *kerr.Error

// screen returns the rule that calls check with the type of request that it wants.
func screen[Q kmsg.Request](check func(*screening, Q) *kerr.Error) rule {
	return func(s *screening, request kmsg.Request) *kerr.Error { return check(s, request.(Q)) }
}
