package eventsource

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Errors of [Client.Send] besides a [*Rejection]. Only after ErrUnknownOutcome may this call have changed something.
var (
	// ErrUnknownOutcome means that the call has ended before the reply arrived, for example at the deadline of its context. The
	// command may have been decided, or may be decided later. To find out, send it again with the same [ID].
	ErrUnknownOutcome = errors.New("the outcome is unknown")
	// ErrConflict means that the key has another version than the one in [Expect].
	ErrConflict = errors.New("the key has another version")
	// ErrIDReused means that the key has had another command with the same [ID].
	ErrIDReused = errors.New("the id belongs to another command")
	// ErrInvalid means that the command was not sent, because its type, key, id or size is not valid.
	ErrInvalid = errors.New("invalid command")
	// ErrExpired means that the command reached the entity so late that it cannot tell whether it has seen the id before. See [Remember].
	// If the command was a retry, check the key's history before you send it again.
	ErrExpired = errors.New("the command has expired")
	// ErrFailed means that the entity could not decide, for example because a function has panicked. The app reports the cause in its
	// log and its console.
	ErrFailed = errors.New("the entity has failed")
	// ErrParked means that the key takes no commands for now, because a message has failed for which no caller waits: a timeout, an outcome,
	// the result of a call, or a command of a saga or stream. That message and later ones are parked in order, and tried again at each start
	// of the app and after pauses of up to a minute. Other keys continue. Send the command again later, with the same [ID].
	// See [Client.Parked] and [Client.Discard].
	ErrParked = errors.New("the key is parked")
)

// Rejection is the error with which an entity has rejected a command. It has crossed the network, but errors.Is and errors.As still find
// the innermost error that the function has returned:
//
//	if short, ok := errors.AsType[InsufficientFunds](err); ok { ... }
//
// As recognizes the name of the type, and fills the fields that JSON keeps. Is compares the type and the text.
type Rejection struct {
	// Reason is the text of the error.
	Reason string

	innermost innermost
}

// innermost is the end of a chain of wrapped errors.
type innermost struct {
	Type string          `json:"type,omitempty"`
	Text string          `json:"text,omitempty"`
	Data json.RawMessage `json:"data,omitempty"`
}

// Error returns the reason.
func (r *Rejection) Error() string { return r.Reason }

// Is supports [errors.Is].
func (r *Rejection) Is(target error) bool {
	return errorName(reflect.TypeOf(target)) == r.innermost.Type && shorten(target.Error()) == r.innermost.Text
}

// As supports [errors.As].
func (r *Rejection) As(target any) bool {
	t := reflect.TypeOf(target).Elem()
	return r.innermost.Type != "" && errorName(t) == r.innermost.Type && json.Unmarshal(r.innermost.Data, target) == nil
}

// errorName returns the stored name of a type of errors, or "" if JSON has nothing to keep of it, as for those of errors.New.
func errorName(t reflect.Type) string {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() == reflect.Interface || t.PkgPath() == "errors" || t.PkgPath() == "fmt" {
		return ""
	}
	return storedName(t)
}

// refusal is an error in a reply.
type refusal struct {
	Code   string `json:"code"`
	Reason string `json:"reason"`
	// Field is set with codeNotUnderstood if the command has a field of this name that the owner doesn't know.
	Field string `json:"field,omitempty"`
	innermost
}

// The codes of refusals.
const (
	codeRejected = "rejected"
	codeConflict = "conflict"
	codeReused   = "id-reused"
	codeExpired  = "expired"
	codeFailed   = "failed"
	codeInvalid  = "invalid"
	codeParked   = "parked"
	codeUnknown  = "unknown-outcome"
)

var errorOfCode = map[string]error{
	codeConflict: ErrConflict, codeReused: ErrIDReused, codeExpired: ErrExpired, codeFailed: ErrFailed, codeInvalid: ErrInvalid,
	codeParked: ErrParked, codeUnknown: ErrUnknownOutcome,
	codeNotUnderstood: ErrNotUnderstood,
}

// maxReasonBytes limits the text and the data of an error, so that a reply always fits into its topic.
const maxReasonBytes = 8 << 10

func shorten(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxReasonBytes)], "")
}

func refuse(code, format string, arguments ...any) *refusal {
	return &refusal{Code: code, Reason: shorten(fmt.Sprintf(format, arguments...))}
}

// reject returns the refusal for an error of a function that decides.
func reject(err error) *refusal {
	r := refuse(codeRejected, "%s", err)
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	if passedOn, ok := err.(*Rejection); ok { // by a saga
		r.innermost = passedOn.innermost
		return r
	}
	r.Type = errorName(reflect.TypeOf(err))
	r.Text = shorten(err.Error())
	if data, err := marshal(err); r.Type != "" && err == nil && len(data) <= maxReasonBytes {
		r.Data = data
	}
	return r
}

// err returns the error for the caller, or nil if r is nil.
func (r *refusal) err() error {
	switch {
	case r == nil:
		return nil
	case r.Code == codeRejected:
		return &Rejection{r.Reason, r.innermost}
	case errorOfCode[r.Code] == nil:
		return fmt.Errorf("%w: %s", ErrFailed, r.Reason)
	}
	return fmt.Errorf("%w: %s", errorOfCode[r.Code], r.Reason)
}

// recoverTo turns the panic of a user's function into an error. It must be deferred.
func recoverTo(err *error) {
	if value := recover(); value != nil {
		*err = plan.Recovered(value)
	}
}
