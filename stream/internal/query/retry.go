package query

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/pause"
)

// Permanent errors. Package stream documents them.
var (
	ErrNotRunning = errors.New("stream: the app is not running")
	ErrNoStore    = errors.New("stream: the app has no such store")
	ErrSuperseded = errors.New("stream: another version has taken over the app")
)

// temporaryError is a condition that [Retry] waits out. Every other error is permanent.
type temporaryError string

// Error implements error.
func (e temporaryError) Error() string { return string(e) }

// The temporary conditions.
const (
	ErrStarting     temporaryError = "stream: the app has not started yet"
	ErrStale        temporaryError = "stream: the store is too far behind its input"
	errBehind       temporaryError = "stream: the store does not include the position yet"
	errRestoring    temporaryError = "stream: the store is being restored"
	errMoving       temporaryError = "stream: the task is waiting for a new owner"
	errUnreachable  temporaryError = "stream: the owner of the task did not answer"
	errOtherVersion temporaryError = "stream: the process runs another version of the app"
	errNoEntrance   temporaryError = "a process of the other version accepts no requests"
	errNotJoined    temporaryError = "stream: this process has not joined the app yet, and no other process can answer for it"
)

var retryBackoff = pause.Backoff{First: time.Millisecond, Longest: 100 * time.Millisecond}

// Retry calls attempt until it succeeds or fails permanently. If ctx ends first, the error wraps both the context's error
// and the last temporary condition.
func Retry[T any](ctx context.Context, attempt func() (T, error)) (T, error) {
	var condition error
	for wait := retryBackoff.First; ; wait = retryBackoff.Next(wait) {
		result, err := attempt()
		_, isTemporary := errors.AsType[temporaryError](err)
		wasInterrupted := ctx.Err() != nil && errors.Is(err, ctx.Err())
		switch {
		case wasInterrupted && condition != nil: // report why the previous attempt failed, not just the cancellation
			return result, fmt.Errorf("%w: %w", condition, ctx.Err())
		case wasInterrupted, !isTemporary, ctx.Value(noRetriesKey{}) != nil:
			return result, err
		default:
			condition = err
		}
		if !pause.For(ctx, wait) {
			return result, fmt.Errorf("%w: %w", condition, ctx.Err())
		}
	}
}

type noRetriesKey struct{}

// WithoutRetries returns a context whose queries fail at the first temporary condition. It is for callers that have
// another source for the rows, or that show the condition to a person.
func WithoutRetries(ctx context.Context) context.Context {
	return context.WithValue(ctx, noRetriesKey{}, true)
}
