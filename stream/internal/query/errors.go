package query

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
)

// The errors of queries. Package stream documents them.
var (
	ErrNotRunning  = errors.New("stream: the app does not run")
	ErrNoStore     = errors.New("stream: the app has no such store")
	ErrNotOwner    = errors.New("stream: the task does not run in this process")
	ErrRestoring   = errors.New("stream: the store is being restored")
	ErrStale       = errors.New("stream: the store is too far behind its input")
	ErrUnreachable = errors.New("stream: the owner of the task did not answer")
)

// NotOwnerError is an [ErrNotOwner] with the owner of the task.
type NotOwnerError struct {
	Task plan.TaskID
	// Address is the query address of the owner. It is "" if the owner has none, or if the task has no owner at the moment.
	Address string
}

// Error implements error.
func (e *NotOwnerError) Error() string {
	if e.Address == "" {
		return fmt.Sprintf("%v: task %s moves, or its owner has no query port", ErrNotOwner, e.Task)
	}
	return fmt.Sprintf("%v: task %s runs at %s", ErrNotOwner, e.Task, e.Address)
}

// Is reports whether target is [ErrNotOwner].
func (e *NotOwnerError) Is(target error) bool { return target == ErrNotOwner }
