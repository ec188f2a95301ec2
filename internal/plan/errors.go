package plan

import (
	"errors"
	"fmt"
	"path"
	"runtime"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/security/redact"
)

// OperatorError identifies the operator that failed and the record that it failed on. Users see it as
// report.OperatorError.
type OperatorError struct {
	// Operator is the name of the operator.
	Operator string
	// Key is the key of the record or aggregate as text, or "" if there is none.
	Key string
	// Topic, Partition and Offset identify the source record. If there was none, as when a window closes,
	// Offset is -1.
	Topic     string
	Partition int32
	Offset    int64
	// RetryAfter is the pause before the record is processed again, or 0 if the error policy does not
	// retry.
	RetryAfter time.Duration
	// Err is the error returned by the function, serde or store.
	Err error
}

// Error implements error.
func (e *OperatorError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "topology: operator %q failed", e.Operator)
	if e.Offset >= 0 {
		fmt.Fprintf(&b, " on the record at %s-%d@%d", e.Topic, e.Partition, e.Offset)
	} else {
		fmt.Fprintf(&b, " in partition %d", e.Partition)
	}
	if e.Key != "" {
		fmt.Fprintf(&b, ", key %s", e.Key)
	}
	fmt.Fprintf(&b, ": %v", e.Err)
	return b.String()
}

// Unwrap returns the cause.
func (e *OperatorError) Unwrap() error { return e.Err }

// ErrTemporary marks a failure that isn't the record's fault, such as an outage. Users see it as topology.ErrTemporary.
var ErrTemporary = errors.New("temporary failure")

// ErrOutdated is returned by a serde for a record that only a newer version of the program can read. It wraps
// [ErrTemporary], so a task retries the record until a newer process takes the task over. Other readers must not
// retry, because no newer process will take over their work.
var ErrOutdated error = outdatedError{}

type outdatedError struct{}

func (outdatedError) Error() string {
	return "only a newer version of this program can read the record"
}
func (outdatedError) Unwrap() error { return ErrTemporary }

// ErrUnattributed means that a flush failed and the responsible record is unknown, because a cache entry combines many
// records. The task finds the record by reprocessing everything since the last commit. See Context.Isolating.
var ErrUnattributed = errors.New("the cause is one of the records since the last commit")

// ErrStray is returned by a serde for a record that is known not to belong in its topic. The source drops the record,
// whatever the error policy is.
var ErrStray = errors.New("the record does not belong in this topic")

// PanicError is the panic of a user function.
type PanicError struct {
	// Value is the argument of panic.
	Value any
	// Where has the function, file and line.
	Where string
}

// Error implements error.
func (e *PanicError) Error() string {
	return fmt.Sprintf("panic: %s (%s)", redact.Text(fmt.Sprint(e.Value)), e.Where)
}

// Catch is where the failures of user code enter Leat. It turns a panic into an error, and redacts the URLs in the error
// that the function returns. It must be deferred.
func Catch(err *error) {
	if value := recover(); value != nil {
		*err = Recovered(value)
	}
	*err = redact.Error(*err)
}

// Recovered converts the result of recover into an error. Call it directly in the deferred function, because it reads
// the panic's location from the stack.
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

// MissedError is the cause of [DropClosed] for a record that was still processed, although some of its results were final.
type MissedError struct {
	// Time is the record's time.
	Time int64
}

func (e MissedError) Error() string {
	return fmt.Sprintf("a record of %s may be missing in results that were final before it arrived, and counts only in the others: "+
		"its producer was delayed, or its partition was idle or new, so increase the grace, Config.OrderDelay or the idle time", TimeText(e.Time))
}

// DisorderError warns that a record's position in its partition has affected results. Apps count these warnings.
type DisorderError struct {
	Kind DisorderKind
	// Time is the record's time. Reached is the later time that had already been processed.
	Time, Reached int64
}

// DisorderKind says in what way a record was out of order.
type DisorderKind uint8

// The kinds.
const (
	// BeyondBound means that the record exceeds its source's disorder bound.
	BeyondBound DisorderKind = iota
	// BehindPromise means that the record is older than a [Handover]'s firm watermark earlier in its partition.
	BehindPromise
	// AfterLookup means that a table version arrived after a join had looked up a time at which the version is valid.
	AfterLookup
	// HeldBack means that the record is merged with another input as if it were older than its timestamp, because the app
	// that wrote it must keep its results in order. See [Source.Meets].
	HeldBack
)

// Error implements error.
func (e *DisorderError) Error() string {
	at := TimeText(e.Time)
	reached := TimeText(e.Reached)
	more := time.Duration(e.Reached-e.Time) * time.Millisecond
	switch e.Kind {
	case BeyondBound:
		return fmt.Sprintf("a record with event time %s arrived after its partition was sorted up to %s: give the source a Disorder that is %v longer", at, reached, more)
	case HeldBack:
		return fmt.Sprintf("a record with event time %s is merged with the other inputs at %s, "+
			"because the app that wrote it has a table or a processor downstream of a window "+
			"or a join, and its results must stay in order: combine the inputs in that app, or give its topic the option WithoutTimeHeader", reached, at)
	case BehindPromise:
		return fmt.Sprintf("another app has written a record with event time %s after the partition had reached %s: the topic has several writers, or its writer "+
			"was reset: give each writer its own topic, or give the source the option Disorder", at, reached)
	}
	return fmt.Sprintf("a table version from %s arrived after its partition had reached %s, so a join may have used an outdated version: "+
		"increase the topology.Disorder of the table's source by %v", at, reached, more)
}
