package eventsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/leatlog/leat/topology/serde"
)

// Request is the argument of a function that calls another system, see [Entity.Call].
type Request[C any] struct {
	// ID is the same in all attempts of this call, and differs from that of any other call. Pass it on as the idempotency key.
	ID string
	// Key is the key of the entity that has asked for the call.
	Key string
	// Attempt counts from 1. After a crash, an attempt is repeated with the same number.
	Attempt int
	// Data is the argument of [Decision.Call].
	Data C
}

// Result is what became of a call.
type Result[C, R any] struct {
	// ID and Call are the ID and the Data of the [Request].
	ID   string
	Call C
	// Value is what the function has returned, if Err is nil.
	Value R
	// Err is a [*Rejection] if the function has returned an error of [Reject]. It is an [ErrUnknownOutcome] if the call was given up.
	// The other system may have done its work nevertheless, so undo that or ask for it, with the ID.
	Err error
}

// Called stands for a call of [Decision.Call] in a test.
type Called struct{ Call any }

// Reject marks the error of a call as its final answer, such as a card that was declined. The call is not repeated, and its [Result] has a
// [*Rejection], in which errors.Is and errors.As find err. Reject returns nil for nil.
func Reject(err error) error {
	if err == nil {
		return nil
	}
	return finalError{err}
}

type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// callType is the part of a [handler] of results that makes the calls.
type callType struct {
	value  dataType
	run    func(context.Context, Request[any]) (any, error)
	result func(Result[any, any]) any

	attemptTimeout, giveUpAfter time.Duration
	concurrency                 int
}

// CallOption is an option of [Entity.Call]: [AttemptTimeout], [GiveUpAfter] or [ConcurrentCalls].
type CallOption func(*callType)

const defaultGiveUpAfter = time.Hour

// AttemptTimeout sets the time after which an attempt has failed and its context ends, 30 seconds by default. [GiveUpAfter] ends an
// attempt too, so for more than an hour you have to raise that option as well.
func AttemptTimeout(d time.Duration) CallOption { return func(c *callType) { c.attemptTimeout = d } }

// GiveUpAfter sets for how long a call is repeated, an hour by default. The time counts from its first attempt. For a call that must
// succeed in the end, such as a refund, use [topology.Unlimited].
func GiveUpAfter(d time.Duration) CallOption { return func(c *callType) { c.giveUpAfter = d } }

// ConcurrentCalls sets how many calls of this type a process makes at the same time, 64 by default. All partitions in the process share
// the limit, so three processes make up to 3n calls. Waiting for a free slot uses up no [AttemptTimeout], and a call holds no slot
// during the pause between its attempts.
func ConcurrentCalls(n int) CallOption { return func(c *callType) { c.concurrency = n } }

// Call lets the entity call another system, with [Decision.Call] and a value of type C.
//
// call runs on a goroutine of its own, after the decision is committed, and at least once. It may use the network, and must return when its
// context ends. That has the metadata of the command, see [MetadataOf].
//
// After an error or a panic it runs again, with pauses that grow from a quarter of a second to 30 seconds, until it succeeds,
// returns an error of [Reject], or the time of [GiveUpAfter] is over. Commands for the key continue meanwhile, and so do its other calls.
//
// decide gets the result, exactly once. R is stored as JSON, of up to 512 KiB. A rebuild, a reset, a replay and [Given] call nothing.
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
		d.mistake("JSON cannot keep the result of %s: %v", h.name, err)
	}
}

// Call asks for a call to another system, with the function that [Entity.Call] has for the type of the value. The value has up to 256 KiB as JSON.
func (d *Decision) Call(call any) {
	h := d.def.handler(kindResult, "", reflect.TypeOf(call))
	if h == nil {
		d.add(effect{}, fmt.Errorf("%T is not a call of %s: add it with Call", call, d.def.name))
		return
	}
	data, err := marshal(call)
	if len(data) > maxCommandBytes {
		err = fmt.Errorf("the call %s has %d bytes: use at most %d", h.name, len(data), maxCommandBytes)
	}
	d.add(effect{value: Called{call}, message: message{Kind: kindCall, ID: d.nextID(), Cause: d.CommandID, Type: h.name, Data: data}}, err)
}

// resultOf returns the argument of the handler for a message with a result. call is the decoded data of the message.
func (c *callType) resultOf(m *message, call any) (any, error) {
	value, err := c.value.decode(m.Outcome.Value)
	return c.result(Result[any, any]{m.Cause, call, value, m.Outcome.Error.err()}), err
}

// invoke runs the user's function. It returns the final answer, or the error of an attempt that can be repeated.
func (c *callType) invoke(ctx context.Context, r Request[any]) (_ *reply, err error) {
	defer recoverTo(&err)
	value, err := c.run(ctx, r)
	if _, final := errors.AsType[finalError](err); final {
		return &reply{Error: reject(err)}, nil
	} else if err != nil {
		return nil, errors.New(err.Error()) // here, because the methods of the error can panic
	}
	encoded, err := marshal(value)
	if len(encoded) > maxDecisionBytes {
		err = fmt.Errorf("it has %d bytes: use at most %d", len(encoded), maxDecisionBytes)
	}
	if _, decodeErr := c.value.decode(encoded); cmp.Or(err, decodeErr) != nil {
		return &reply{Error: refuse(codeUnknown, "the call has succeeded, but its result cannot be stored: %s", cmp.Or(err, decodeErr))}, nil
	}
	return &reply{Value: encoded}, nil
}
