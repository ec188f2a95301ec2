package eventsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/serde"
)

// Request describes one attempt to call an external system. See [Entity.Call].
type Request[C any] struct {
	// ID uniquely identifies the call, and stays the same across attempts. Use it as the idempotency key.
	ID string
	// Key is the entity key whose decision requested the call.
	Key string
	// Attempt counts from 1. After a crash, an attempt is repeated with the same number.
	Attempt int
	// Data is the argument of [Decision.Call].
	Data C
}

// Result is the final outcome of a call to an external system. See [Entity.Call].
type Result[C, R any] struct {
	// ID and Call are the ID and the Data of the [Request].
	ID   string
	Call C
	// Value is the call function's return value. It is only meaningful if Err is nil.
	Value R
	// Err is a [*Rejection] if the call function returned an error wrapped by [Reject], or an [ErrUnknownOutcome] if Leat
	// gave up on the call. In the latter case the external system may still have done the work, so use ID to check on it
	// or undo it.
	Err error
}

// Called describes an expected call to [Decision.Call], for use with [Scenario.Then].
type Called struct{ Call any }

// Reject marks a call function's error as permanent, for example when a card is declined. The call won't be retried.
// Its [Result] will contain a [*Rejection] that matches err with errors.Is and errors.As. Reject(nil) returns nil.
func Reject(err error) error {
	if err == nil {
		return nil
	}
	return finalError{err}
}

type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// attemptError is a copy of a call function's error.
type attemptError struct {
	error
	retryAfter time.Duration
}

func (e attemptError) RetryAfter() time.Duration { return e.retryAfter }

// callType holds the function and the settings for one type of call.
type callType struct {
	value  dataType
	run    func(context.Context, Request[any]) (any, error)
	result func(Result[any, any]) any

	attemptTimeout, giveUpAfter time.Duration
	concurrency                 int
}

// CallOption configures [Entity.Call]. See [AttemptTimeout], [GiveUpAfter] and [ConcurrentCalls].
type CallOption func(*callType)

const defaultGiveUpAfter = time.Hour

// AttemptTimeout sets how long an attempt may run before it fails and its context is canceled. The default is 30
// seconds. [GiveUpAfter] also cuts attempts short, so raise that option too if an attempt needs more than an hour.
func AttemptTimeout(d time.Duration) CallOption { return func(c *callType) { c.attemptTimeout = d } }

// GiveUpAfter sets how long a call is retried, measured from its first attempt. The default is one hour. For a call
// that must eventually succeed, such as a refund, use [topology.Unlimited].
func GiveUpAfter(d time.Duration) CallOption { return func(c *callType) { c.giveUpAfter = d } }

// ConcurrentCalls sets how many calls of this type a process makes at the same time, 64 by default. All partitions in the process share
// the limit, so three processes make up to 3n calls. Waiting for a free slot uses up no [AttemptTimeout], and a call holds no slot
// during the pause between its attempts.
func ConcurrentCalls(n int) CallOption { return func(c *callType) { c.concurrency = n } }

// Call registers a call to an external system. A decision requests the call by passing a C to [Decision.Call].
//
// The call function runs at least once, on its own goroutine, after the decision is committed. It may use the
// network, and must return when its context is done. The context carries the command's metadata; see [MetadataOf].
//
// If call returns an error or panics, it is retried with a backoff that grows from 250 milliseconds to 30 seconds.
// Retries stop when it succeeds, when it returns an error wrapped by [Reject], or when [GiveUpAfter] expires. The
// key's commands and other calls proceed in the meantime.
//
// An error with a "RetryAfter() time.Duration" method can extend the pause to up to an hour. If GiveUpAfter expires during
// that pause, the call is given up on time, without another attempt.
//
// decide receives the result exactly once. R is stored as JSON, and is limited to 512 KiB. Rebuilds, resets, replays
// and [Given] never make calls.
func (e *Entity[S]) Call[C, R any](call func(context.Context, Request[C]) (R, error), decide func(S, *Decision, Result[C, R]) error, options ...CallOption) *Entity[S] {
	e.def.addCall(e.def.handle(kindResult, nil, reflect.TypeFor[C](), call != nil && decide != nil, untyped(decide)), &callType{
		value: dataType{name: "the result of the call", goType: reflect.TypeFor[R]()},
		run: func(ctx context.Context, r Request[any]) (any, error) {
			return call(ctx, Request[C]{r.ID, r.Key, r.Attempt, r.Data.(C)})
		},
		result: func(r Result[any, any]) any { return Result[C, R]{r.ID, as[C](r.Call), as[R](r.Value), r.Err} },
	}, options)
	return e
}

func (d *definition) addCall(h *handler, c *callType, options []CallOption) {
	c.value.strictness = d.strictnessOf(c.value.goType)
	h.call = c
	c.attemptTimeout = 30 * time.Second
	c.giveUpAfter = defaultGiveUpAfter
	c.concurrency = 64
	for _, option := range options {
		option(c)
	}
	if c.attemptTimeout < time.Millisecond || c.giveUpAfter < time.Millisecond || c.concurrency < 1 {
		d.mistake("the call %s needs an AttemptTimeout and a GiveUpAfter of at least 1ms, and ConcurrentCalls of at least 1", h.name)
	}
	if c.giveUpAfter == defaultGiveUpAfter && c.attemptTimeout > c.giveUpAfter {
		d.mistake("the call %s is given up after %v, so its AttemptTimeout of %v has no effect: raise GiveUpAfter", h.name, c.giveUpAfter, c.attemptTimeout)
	}
	if err := serde.CheckJSON(c.value.goType); err != nil {
		d.mistake("the result of %s can't be stored as JSON: %v", h.name, err)
	}
}

// Call requests a call to an external system. The value's type must be registered with [Entity.Call], and its JSON
// encoding is limited to 256 KiB.
func (d *Decision) Call(call any) {
	name, data, err := d.def.encodeValue(kindResult, "Call", call)
	if len(data) > maxCommandBytes {
		err = fmt.Errorf("the call %s has %d bytes: use at most %d", name, len(data), maxCommandBytes)
	}
	d.add(effect{value: Called{call}, message: message{Kind: kindCall, ID: d.nextID(), Cause: d.CommandID, Type: name, Data: data}}, err)
}

// resultOf converts a result message to the [Result] that is passed to the user's handler. call is the decoded m.Data.
func (c *callType) resultOf(m *message, call any) (any, error) {
	value, err := c.value.decode(m.Outcome.Value)
	return c.result(Result[any, any]{m.Cause, call, value, m.Outcome.Error.err()}), err
}

// invoke runs the user's call function. It returns either the call's final answer or a retryable error.
func (c *callType) invoke(ctx context.Context, r Request[any]) (_ *reply, err error) {
	defer plan.Catch(&err)
	value, err := c.run(ctx, r)
	if _, final := errors.AsType[finalError](err); final {
		return &reply{Error: reject(err)}, nil
	} else if err != nil {
		return nil, attemptError{errors.New(err.Error()), pause.Requested(err)} // the error's methods may panic, so call them while we can recover
	}
	encoded, err := marshal(value)
	if len(encoded) > maxDecisionBytes {
		err = fmt.Errorf("it has %d bytes: use at most %d", len(encoded), maxDecisionBytes)
	}
	if err == nil {
		err = checkStorable("it", encoded)
	}
	if _, decodeErr := c.value.decode(encoded); cmp.Or(err, decodeErr) != nil {
		return &reply{Error: refuse(codeUnknown, "the call has succeeded, but its result cannot be stored: %s", cmp.Or(err, decodeErr))}, nil
	}
	return &reply{Value: encoded}, nil
}
