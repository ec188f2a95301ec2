package run

import (
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Input describes the records that reach an operator. A serde is nil if it is not known. Then dead
// letters lack the key or value.
type Input[K, V any] struct {
	Policy Policy
	Key    Serde[K]
	Value  Serde[V]
}

// Inlet is an [Input] in a task.
type Inlet[K, V any] struct {
	*site
	Key       Serde[K]
	Value     Serde[V]
	nullKey   Nulls[K]
	nullValue Nulls[V]
}

// NewInlet returns the input of an operator with user functions.
//
//go:noinline
func NewInlet[K, V any](i *Instance, n *graph.Node, spec Input[K, V]) *Inlet[K, V] {
	in := unguardedInput(i, n, spec)
	i.policies[n.ID] = append(i.policies[n.ID], in)
	return in
}

// unguardedInput returns the input of an operator that cannot panic, see [guarded].
func unguardedInput[K, V any](i *Instance, n *graph.Node, spec Input[K, V]) *Inlet[K, V] {
	return &Inlet[K, V]{newSite(i, n, spec.Policy), spec.Key, spec.Value, NullCheck[K](), NullCheck[V]()}
}

func (in *Inlet[K, V]) NoKey(r *Record[K, V]) bool { return r.nullKey || in.nullKey.IsNull(r.Key) }

func (in *Inlet[K, V]) NoValue(r *Record[K, V]) bool {
	return r.nullValue || in.nullValue.IsNull(r.Value)
}

// Drop counts a record that the operator leaves out.
func (in *Inlet[K, V]) Drop(reason plan.DropReason) error {
	in.I.Ctx.Dropped(in.Operator, reason, nil)
	return nil
}

// RecordError is an error of a table or store that concerns one record only, such as a key that does
// not encode. Any other error of a table stops the task.
type RecordError struct{ Err error }

func (e RecordError) Error() string { return e.Err.Error() }

// Settle applies the policy to a [RecordError]. It returns any other error.
func (in *Inlet[K, V]) Settle(err error, r *Record[K, V]) error {
	if e, ok := err.(RecordError); ok {
		return in.Handle(e.Err, r)
	}
	return err
}

// Handle applies the policy to an error of a record, see [failure.handle]. r is nil if the error has no record.
func (in *Inlet[K, V]) Handle(err error, r *Record[K, V]) error {
	f := failure{site: in.site, err: err}
	if r != nil {
		f.key, f.hasKey = r.Key, !r.nullKey
		f.encode = func(out *plan.Record) {
			out.Timestamp, out.Headers = r.Time.UnixMilli(), r.Headers
			out.Key, out.Value = bestEffort(in.Key, r.Key, in.NoKey(r)), bestEffort(in.Value, r.Value, in.NoValue(r))
		}
	}
	return f.handle()
}

// bestEffort encodes v if possible. A dead letter without its key is better than none.
func bestEffort[T any](s Serde[T], v T, null bool) []byte {
	if s == nil || null {
		return nil
	}
	encoded, err := s.Append([]byte{}, v)
	if err != nil {
		return nil
	}
	return encoded
}

// Wrap adds context to an error. It keeps generic code small, because the compiler would inline fmt.Errorf.
//
//go:noinline
func Wrap(what string, err error) error { return fmt.Errorf("%s: %w", what, err) }

// Broken names the operator in an error that no policy covers, such as a failed store. It returns
// nil for nil.
func Broken(i *Instance, operator string, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := err.(RecordError); ok {
		err = e.Err
	}
	e := &plan.OperatorError{Operator: operator, Partition: i.Ctx.Task().Partition, Offset: -1, Err: err}
	if errors.Is(err, plan.ErrTemporary) { // of the serde of a store
		e.RetryAfter = time.Second
	}
	var row *rowError
	if errors.As(err, &row) {
		e.Key = row.key
	}
	return e
}

// guarded returns a sink that turns panics into errors of the record. Operators call each other, so
// the innermost guard catches a panic: the one of the operator whose function panicked.
//
// Guards and other checks cost more than the operators themselves. A task therefore uses them only
// when plan.Context.Careful reports that it processes records again after a failed flush or a
// panic.
//
//go:noinline
func guarded[K, V any](i *Instance, operator int, s Sink[K, V]) Sink[K, V] {
	for _, policy := range i.policies[operator] {
		if in, fits := policy.(*Inlet[K, V]); fits {
			return func(r *Record[K, V]) (err error) {
				defer func() {
					if value := recover(); value != nil {
						err = in.Handle(plan.Recovered(value), r)
					}
				}()
				return s(r)
			}
		}
	}
	return s // it has no user functions
}

// recoverTo turns a panic into an error. It must be deferred.
func recoverTo(err *error) {
	if value := recover(); value != nil {
		*err = plan.Recovered(value)
	}
}
