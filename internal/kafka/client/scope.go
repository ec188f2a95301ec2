package client

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Access is an operation on a topic, a group or a transactional ID, in the terms of Kafka's ACLs.
type Access struct {
	Operation kmsg.ACLOperation
	Resource  kmsg.ACLResourceType
	Name      string
}

// OnTopics returns an operation on each of some topics.
func OnTopics(operation kmsg.ACLOperation, names ...string) (accesses []Access) {
	for _, name := range names {
		accesses = append(accesses, Access{operation, kmsg.ACLResourceTypeTopic, name})
	}
	return accesses
}

// Scope limits a caller to less than its credentials allow. It returns an error unless all accesses are within the limit.
type Scope func(accesses ...Access) error

// ErrOutOfScope is like [ErrNotAuthorized], but the permission is missing for the app on whose behalf the caller acts.
var ErrOutOfScope = fmt.Errorf("%w on the app's behalf", ErrNotAuthorized)

type scopeKey struct{}

// WithScope returns a context in which every client asks scope before it reads, writes or deletes records, changes a topic
// or a group, or acquires a transactional ID. It replaces the scope of ctx, and nil removes it.
//
// A scope doesn't limit descriptions, such as metadata, settings and offsets. Nor does it cover [Admin], [Client.Request] or
// a [Fetcher] that the caller has created, so call [CheckScope] before you pass an untrusted name to those.
func WithScope(ctx context.Context, scope Scope) context.Context {
	return context.WithValue(ctx, scopeKey{}, scope)
}

// CheckScope returns an error unless the context's scope allows all accesses. Without a scope, it returns nil.
func CheckScope(ctx context.Context, accesses ...Access) error {
	if scope, _ := ctx.Value(scopeKey{}).(Scope); scope != nil {
		return scope(accesses...)
	}
	return nil
}

// checkNames is [CheckScope] for one operation on resources of one type. Without a scope, it doesn't allocate.
func checkNames(ctx context.Context, operation kmsg.ACLOperation, resource kmsg.ACLResourceType, names ...string) error {
	if ctx.Value(scopeKey{}) == nil {
		return nil
	}
	var accesses []Access
	for _, name := range names {
		accesses = append(accesses, Access{operation, resource, name})
	}
	return CheckScope(ctx, accesses...)
}

func checkTopics(ctx context.Context, operation kmsg.ACLOperation, names ...string) error {
	return checkNames(ctx, operation, kmsg.ACLResourceTypeTopic, names...)
}

// checkGroup checks that the caller may change a group's members and offsets, which Kafka counts as reading it.
func checkGroup(ctx context.Context, group string) error {
	return checkNames(ctx, kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, group)
}
