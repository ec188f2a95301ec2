package run

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Policy defines what happens to a record that an operator cannot process.
type Policy struct {
	// Skip drops the record. Otherwise the task fails.
	Skip bool
	// DeadLetter is the topic for dropped records, or "".
	DeadLetter string
	// Attempts is how often a record is processed before the rest of the policy applies. Backoff is
	// the first pause between attempts.
	Attempts int
	Backoff  time.Duration
	// PauseAfter is the number of consecutive records that are dropped before the task pauses, or 0.
	PauseAfter int
}

// maxBackoff is the longest pause between attempts.
const maxBackoff = time.Minute

// temporaryBackoff is the first pause after a temporary error if the policy has none.
const temporaryBackoff = 100 * time.Millisecond

// pause returns how long to wait before a record that has failed so many times is processed again.
// It returns false after the last attempt. A temporary error has no last attempt.
func (p Policy) pause(failed int, err error) (time.Duration, bool) {
	if failed >= p.Attempts && !errors.Is(err, plan.ErrTemporary) {
		return 0, false
	}
	pause := cmp.Or(p.Backoff, temporaryBackoff)
	for range min(failed-1, 30) {
		pause = min(2*pause, maxBackoff)
	}
	return min(pause, maxBackoff), true
}

// site is an input of an operator without its types. It has no methods, because generic types embed it.
type site struct {
	Policy   Policy
	I        *Instance
	node     int
	Operator string
	// sink is the index of the dead-letter topic.
	sink int
	// lags reports that records reach the operator during a flush, when their source record is not
	// known any more.
	lags   bool
	streak *streak
}

//go:noinline
func newSite(i *Instance, n *graph.Node, policy Policy) *site {
	s := i.streaks[n.ID]
	if s == nil {
		s = i.trackStreak(n.ID, n.Name, n.Kind == KindAsync || n.Kind == graph.WaitingJoin || slices.Contains(i.part.Sources, n.ID))
	}
	return &site{Policy: policy, streak: s, I: i, node: n.ID, Operator: n.Name, lags: n.Lags, sink: i.deadLetters[policy.DeadLetter]}
}

// failure is an error of an operator.
type failure struct {
	*site
	err error
	// encode encodes the record that reached the operator. It is nil if there is none, as at a source.
	encode func() encodedInput
	key    any
	hasKey bool
}

// handle applies the policy. It returns nil if the record is dropped, or the error that stops the task. Errors of a
// store that a user function returns are not the fault of the record, so they always stop the task.
func (f *failure) handle() error {
	err := f.err
	if errors.Is(err, state.ErrDamaged) || errors.Is(err, state.ErrNoSpace) || errors.Is(err, state.ErrClosed) || errors.Is(err, state.ErrRestoring) {
		return f.failed(err)
	}
	ctx := f.I.Ctx
	f.noteFailure()
	if pause, again := f.Policy.pause(ctx.Attempts(f.lags || f.I.record == nil)+1, err); again {
		e := f.failed(err)
		e.RetryAfter = pause
		return e
	}
	if !f.Policy.Skip {
		return f.failed(err)
	}
	if paused := f.extendStreak(); paused != nil {
		return paused
	}
	if f.Policy.DeadLetter == "" {
		f.I.drop(f.Operator, plan.DropError, err)
		return nil
	}
	rejected := ctx.Emit(f.sink, f.letter())
	if errors.Is(rejected, plan.ErrRejected) {
		return f.failed(fmt.Errorf("the dead letter for this error was rejected: %w: %w", rejected, err))
	} else if rejected != nil {
		return rejected
	}
	f.I.drop(f.Operator, plan.DropDeadLetter, err)
	return nil
}

// failed returns an error that names the operator and the record.
func (f *failure) failed(err error) *plan.OperatorError {
	ctx := f.I.Ctx
	e := &plan.OperatorError{Operator: f.Operator, Partition: ctx.Task().Partition, Offset: -1, Err: err}
	if f.I.record != nil && !f.lags {
		e.Topic, e.Offset = ctx.TopicName(f.I.source), f.I.record.Offset
		if a := f.I.again; a != nil { // the task must repeat the letter, and count its attempts
			e.Topic, e.Offset = ctx.TopicName(len(f.I.sources)+f.I.source), a.letter.Offset
		}
	}
	switch {
	case f.hasKey:
		e.Key = KeyText(f.key)
	case f.encode == nil && f.I.record != nil:
		e.Key = KeyText(f.I.record.Key)
	}
	return e
}
