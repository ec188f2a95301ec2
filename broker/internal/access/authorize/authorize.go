// Package authorize checks client requests against the ACLs in the cluster metadata.
//
// Each API has a rule (rules.go) that runs before its handler. A rule either rejects the whole request, or removes
// the items that the client may not access and filters the response. Most handlers therefore know nothing about ACLs.
// The exceptions are handlers that must not allocate, or that touch resources the request doesn't name. They check
// each resource themselves, through a [Caller].
//
// Nodes trust each other, so a request is only checked by the node that receives it from the client. If an API has no
// rule, the broker won't start.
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
	Image func() *metadata.Image // returns this node's current metadata
	Audit *audit.Log             // records denials; may be nil
}

// Serve answers a request. It must not block.
type Serve = func(context.Context, *wire.Request, wire.Responder)

// Guard wraps serve with the API's authorization rule. It panics if the API has no rule. It does so even if ACLs are
// disabled, so that any test will catch the omission.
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

// screening holds a request and its caller while a rule checks them.
type screening struct {
	Caller
	wire.Screening
}

// rule authorizes a request before its handler runs. Returning an error rejects the whole request.
type rule func(*screening, kmsg.Request) *kerr.Error

// screen turns a check for one concrete request type into a rule.
func screen[Q kmsg.Request](check func(*screening, Q) *kerr.Error) rule {
	return func(s *screening, request kmsg.Request) *kerr.Error { return check(s, request.(Q)) }
}
