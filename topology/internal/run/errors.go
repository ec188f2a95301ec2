package run

import (
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/security/redact"
)

// RecordError wraps a table or store error that affects only one record, such as a key that can't be encoded. Any
// other table error stops the task.
type RecordError struct{ Err error }

func (e RecordError) Error() string { return e.Err.Error() }

// Wrap adds context to an error. It keeps generic code small, because the compiler would inline fmt.Errorf.
//
//go:noinline
func Wrap(what string, err error) error { return fmt.Errorf("%s: %w", what, err) }

// Broken wraps an error that no policy covers, such as a store failure, with the operator's name. It returns nil if
// err is nil.
func Broken(i *Instance, operator string, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := err.(RecordError); ok {
		err = e.Err
	}
	e := &plan.OperatorError{Operator: operator, Partition: i.Ctx.Task().Partition, Offset: -1, Err: redact.Error(err)}
	if errors.Is(err, plan.ErrTemporary) { // a store's serde can fail temporarily
		e.RetryAfter = time.Second
	}
	if row, ok := errors.AsType[*RowError](err); ok {
		e.Key = row.Key
	}
	return e
}

// RowError reports a cached value that cannot be written. Key is the result of [KeyText].
type RowError struct {
	Key string
	Err error
}

func (e *RowError) Error() string { return fmt.Sprintf("%v (%v)", e.Err, plan.ErrUnattributed) }

func (e *RowError) Unwrap() []error { return []error{e.Err, plan.ErrUnattributed} }
