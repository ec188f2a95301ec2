package plan

import (
	"errors"
	"fmt"
	"path"
	"runtime"
	"strings"
	"time"

	"github.com/leatlog/leat/stream/report"
)

// OperatorError is declared where users can read it.
type OperatorError = report.OperatorError

// ErrTemporary is documented at topology.ErrTemporary.
var ErrTemporary = errors.New("temporary failure")

// ErrUnattributed is the error of a flush that fails because of an unknown record: a cache combines the results
// of many records. The task finds the record by processing those since the last commit again, see
// Context.Isolating.
var ErrUnattributed = errors.New("the cause is one of the records since the last commit")

// ErrRejected is the error for a record that is too large for its topic or has a timestamp that the topic does not
// accept.
var ErrRejected = errors.New("the cluster rejects the record")

// ErrStray is the error of a serde for a record that is known not to belong in its topic. A source drops it under every error policy.
var ErrStray = errors.New("the record does not belong in this topic")

// PanicError is the panic of a user function.
type PanicError struct {
	// Value is the argument of panic.
	Value any
	// Where has the function, file and line.
	Where string
}

// Error implements error.
func (e *PanicError) Error() string { return fmt.Sprintf("panic: %v (%s)", e.Value, e.Where) }

// Recovered returns the error for a result of recover. Call it directly in the deferred function, because it finds
// the place of the panic on the stack.
func Recovered(value any) *PanicError {
	e := &PanicError{Value: value, Where: "unknown place"}
	var callers [64]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	panicked := false
	for {
		frame, more := frames.Next()
		inRuntime := strings.HasPrefix(frame.Function, "runtime.")
		if panicked && !inRuntime {
			e.Where = fmt.Sprintf("%s at %s:%d", frame.Function, path.Base(frame.File), frame.Line)
			return e
		}
		panicked = panicked || frame.Function == "runtime.gopanic"
		if !more {
			return e
		}
	}
}

// LateError is the cause of [DropLate] in a window or a join of streams.
type LateError struct {
	// Timestamp is the event time of the record, and Stamp its stamp.
	Timestamp int64
	Stamp     Stamp
	// Missing is how much more grace would have kept the record.
	Missing time.Duration
}

// Error implements error.
func (e *LateError) Error() string {
	record := fmt.Sprintf("the record at offset %d of source partition %d", e.Stamp.Offset, e.Stamp.Partition)
	if e.Stamp.Partition == HandedOver {
		record = "a record from a partition in the input of another app"
	}
	return fmt.Sprintf("%s has the event time %s, but that partition had reached %s: %v more grace would have kept it",
		record, TimeText(e.Timestamp), TimeText(e.Stamp.Time), e.Missing)
}

// DisorderError is the warning for a record whose place in its partition has changed results. Apps count these.
type DisorderError struct {
	Kind DisorderKind
	// Time is that of the record, and Reached the later time that had been dealt with before it.
	Time, Reached int64
}

// DisorderKind says what a record has come too late for.
type DisorderKind uint8

// The kinds.
const (
	// BeyondBound: it is further behind than its source has declared.
	BeyondBound DisorderKind = iota
	// BehindPromise: the app that wrote it is behind what the partition had been told, see [Handover.Watermark].
	BehindPromise
	// AfterLookup: it is a version of a table, and a join has looked up a time at which it is valid.
	AfterLookup
	// HeldBack: it has a turn before its timestamp, and meets another input then, see [Source.Meets].
	HeldBack
)

// Error implements error.
func (e *DisorderError) Error() string {
	at, reached, more := TimeText(e.Time), TimeText(e.Reached), time.Duration(e.Reached-e.Time)*time.Millisecond
	switch e.Kind {
	case BeyondBound:
		return fmt.Sprintf("a record of %s came when its partition was sorted up to %s: give the source a Disorder that is %v longer", at, reached, more)
	case HeldBack:
		return fmt.Sprintf("a record of %s meets the other inputs at %s, because the app that wrote it has a table or a processor behind a window "+
			"or a join, and hands its results over in their order: combine the inputs in that app, or give its topic the option WithoutTimeHeader", reached, at)
	case BehindPromise:
		return fmt.Sprintf("another app has written a record of %s when the partition had reached %s: the topic has several writers, or its writer "+
			"was reset or had an idle input: give each writer its own topic, or give the source the option Disorder", at, reached)
	}
	return fmt.Sprintf("a version of %s came when its partition had reached %s, so a join may have used the version before it: "+
		"give the source of the table the option topology.Disorder, with %v more than it has", at, reached, more)
}
