package eventsource

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/leatlog/leat/internal/reflection"
	"github.com/leatlog/leat/internal/security/redact"
)

// Errors that [Client.Send] can return, in addition to [*Rejection]. All except ErrUnknownOutcome guarantee that the
// call changed nothing.
var (
	// ErrUnknownOutcome means that the call ended before the reply arrived, for example because its context expired. The
	// command may have taken effect, or may still do so. To find out, resend it with the same [ID].
	ErrUnknownOutcome = errors.New("the outcome is unknown")
	// ErrConflict means that the key's version differs from the version passed to [IfVersion].
	ErrConflict = errors.New("the key is at a different version")
	// ErrIDReused means that the key has already received a different command with the same [ID].
	ErrIDReused = errors.New("the id belongs to another command")
	// ErrInvalid means that the command was not sent because its type, key, ID, size or nesting is invalid.
	ErrInvalid = errors.New("invalid command")
	// ErrExpired means that the command is too old for the entity to tell whether it is a duplicate. See [Remember]. If
	// the command was a retry, check the key's history before you resend it.
	ErrExpired = errors.New("the command has expired")
	// ErrFailed means that the entity could not process the command, for example because a handler panicked. The cause
	// appears in the app's log and in the console.
	ErrFailed = errors.New("the entity has failed")
	// ErrParked means that the key is temporarily refusing commands. Resend the command later with the same [ID].
	//
	// A key is parked when it fails to process a message that no caller can retry: a timeout, an outcome, a call result,
	// or a command from a saga or a stream. The failed message and all later such messages for the key are set aside in
	// order. They are retried whenever the app starts, and with a backoff of up to a minute. Other keys are unaffected.
	// See [Client.Parked] and [Client.Discard].
	ErrParked = errors.New("the key is parked")
)

// Rejection is the error returned when a command handler rejects a command. Although the handler's error has crossed
// the network, errors.Is and errors.As can still match the innermost error in its chain:
//
//	if short, ok := errors.AsType[InsufficientFunds](err); ok { ... }
//
// errors.As matches by type name, and fills in the fields that survive JSON encoding. errors.Is compares the type
// name and the message.
type Rejection struct {
	// Reason is the handler's error message.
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
	return errorName(reflect.TypeOf(target)) == r.innermost.Type && shorten(target.Error()) == shorten(r.innermost.Text)
}

// As supports [errors.As].
func (r *Rejection) As(target any) bool {
	t := reflect.TypeOf(target).Elem()
	return r.innermost.Type != "" && errorName(t) == r.innermost.Type && json.Unmarshal(r.innermost.Data, target) == nil
}

// errorName returns an error type's stored name. It returns "" for types that have no data to encode, such as the
// errors created by errors.New.
func errorName(t reflect.Type) string {
	t = reflection.WithoutPointers(t)
	if t.Kind() == reflect.Interface || t.PkgPath() == "errors" || t.PkgPath() == "fmt" {
		return ""
	}
	return storedName(t)
}

// refusal is the wire format of an error in a reply.
type refusal struct {
	Code   string `json:"code"`
	Reason string `json:"reason"`
	// Field names the command field that the key's owner didn't recognize. It is only used with codeNotUnderstood.
	Field string `json:"field,omitempty"`
	innermost
}

// Values of refusal.Code.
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

// shorten prepares the text of an error for storing: it redacts URLs, and applies maxReasonBytes.
func shorten(text string) string {
	text = redact.Text(text)
	return strings.ToValidUTF8(text[:min(len(text), maxReasonBytes)], "")
}

func refuse(code, format string, arguments ...any) *refusal {
	return &refusal{Code: code, Reason: shorten(fmt.Sprintf(format, arguments...))}
}

// reject converts a handler's error to a refusal.
func reject(err error) *refusal {
	r := refuse(codeRejected, "%s", err)
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	if passedOn, ok := err.(*Rejection); ok { // a saga is passing on a rejection that it received
		r.innermost = passedOn.innermost
		return r
	}
	r.Type = errorName(reflect.TypeOf(err))
	r.Text = shorten(err.Error())
	if data, err := marshal(err); r.Type != "" && err == nil && len(data) <= maxReasonBytes && checkStorable("the error", data) == nil {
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
