package run

import (
	"errors"
	"fmt"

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

// input is an [Input] in a task.
type input[K, V any] struct {
	*site
	Key       Serde[K]
	Value     Serde[V]
	nullKey   nulls[K]
	nullValue nulls[V]
}

// newInput returns the input of an operator with user functions.
//
//go:noinline
func newInput[K, V any](i *Instance, n *graph.Node, spec Input[K, V]) *input[K, V] {
	in := unguardedInput(i, n, spec)
	i.policies[n.ID] = append(i.policies[n.ID], in)
	return in
}

// unguardedInput returns the input of an operator that cannot panic, see [guarded].
func unguardedInput[K, V any](i *Instance, n *graph.Node, spec Input[K, V]) *input[K, V] {
	return &input[K, V]{newSite(i, n, spec.Policy), spec.Key, spec.Value, nullCheck[K](), nullCheck[V]()}
}

func (in *input[K, V]) noKey(r *Record[K, V]) bool { return r.nullKey || in.nullKey.isNull(r.Key) }

func (in *input[K, V]) noValue(r *Record[K, V]) bool {
	return r.nullValue || in.nullValue.isNull(r.Value)
}

// drop counts a record that the operator leaves out.
func (in *input[K, V]) drop(reason plan.DropReason) error {
	in.i.ctx.Dropped(in.operator, reason, nil)
	return nil
}

// recordError is an error of a table or store that concerns one record only, such as a key that does
// not encode. Any other error of a table stops the task.
type recordError struct{ error }

// settle applies the policy to a [recordError]. It returns any other error.
func (in *input[K, V]) settle(err error, r *Record[K, V]) error {
	if e, ok := err.(recordError); ok {
		return in.handle(e.error, r)
	}
	return err
}

// handle applies the policy to an error of a record, see [failure.handle]. r is nil if the error has no record.
func (in *input[K, V]) handle(err error, r *Record[K, V]) error {
	f := failure{site: in.site, err: err}
	if r != nil {
		f.key, f.hasKey = r.Key, !r.nullKey
		f.encode = func(out *plan.Record) {
			out.Timestamp, out.Headers = r.Timestamp, r.Headers
			out.Key, out.Value = bestEffort(in.Key, r.Key, in.noKey(r)), bestEffort(in.Value, r.Value, in.noValue(r))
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

// wrap says what an error is about. It keeps generic code small, because the compiler would inline fmt.Errorf.
//
//go:noinline
func wrap(what string, err error) error { return fmt.Errorf("%s: %w", what, err) }

// broken names the operator in an error that no policy covers, such as a failed store. It returns
// nil for nil.
func broken(i *Instance, operator string, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := err.(recordError); ok {
		err = e.error
	}
	e := &plan.OperatorError{Operator: operator, Partition: i.ctx.Task().Partition, Offset: -1, Err: err}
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
func guarded[K, V any](i *Instance, operator int, s sink[K, V]) sink[K, V] {
	for _, policy := range i.policies[operator] {
		if in, fits := policy.(*input[K, V]); fits {
			return func(r *Record[K, V]) (err error) {
				defer func() {
					if value := recover(); value != nil {
						err = in.handle(plan.Recovered(value), r)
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
