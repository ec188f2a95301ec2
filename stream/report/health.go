package report

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// State is the state of an app in this process. As text, it is the name of its constant in lower case.
type State uint8

// The states. Package stream has the same constants, and explains them.
const (
	Created State = iota
	Rebalancing
	Restoring
	Running
	Stopping
	Stopped
	Failed
	OutOfSpace
)

var stateNames = [...]string{"created", "rebalancing", "restoring", "running", "stopping", "stopped", "failed", "out-of-space"}

// String returns the name of the state in lower case.
func (s State) String() string {
	if int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("State(%d)", uint8(s))
}

// MarshalText implements [encoding.TextMarshaler] with the result of String.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (s *State) UnmarshalText(text []byte) error {
	i := slices.Index(stateNames[:], string(text))
	if i < 0 {
		return fmt.Errorf("stream: unknown state %q: use one of %s", text, strings.Join(stateNames[:], ", "))
	}
	*s = State(i)
	return nil
}

// RestoreProgress reports how much of a store has been restored from its changelog.
type RestoreProgress struct {
	Task  TaskID `json:"-"`
	Store string `json:"store"`
	// Restored and Total count changelog offsets. Restored starts at 0, and equals Total when the restore is complete.
	Restored int64 `json:"restored"`
	Total    int64 `json:"total"`
}

// Problem is something in an app that needs attention. Each process keeps one list of them. Its health, its metrics, the
// console and the command leat all show that list, so they agree.
type Problem struct {
	// Kind is a word such as "late-records". docs/operations/apps.md lists the kinds.
	Kind string `json:"kind"`
	// Subject is the operator, sink or topic that has the problem, or "".
	Subject string `json:"subject,omitempty"`
	// Rebuild is the app ID of the rebuild that has the problem, or "" if the app itself has it.
	Rebuild string `json:"rebuild,omitempty"`
	// Count is the number of records or tasks that the title names, or 0.
	Count int64 `json:"count,omitempty"`
	// Detail is an example, such as the text of an error. It can quote a record.
	Detail string `json:"detail,omitempty"`
	// Stack is the stack trace of the goroutine that a function has blocked, or "". It is withheld wherever Detail is.
	Stack string `json:"stack,omitempty"`
	// MissingGraceMS is how much more grace would have kept all late records, in milliseconds.
	MissingGraceMS int64 `json:"missing_grace_ms,omitempty"`

	// Ending is set if the cause has gone. Such a problem is listed for another 45 seconds, so that it does not come and go.
	Ending bool `json:"ending,omitempty"`

	// Severity is "critical" if a part of the app makes no progress, and "warning" if the app works but needs a person.
	// Both fire an alert. It is "hint" for something that healthy apps also do, such as dropping a few late records.
	Severity string `json:"severity"`
	// Title describes what is wrong, and Next what to do about it. Next has commands and names of the API between backquotes.
	Title string `json:"title"`
	Next  string `json:"next"`
}

// CatchUp is the progress of a process that works through a backlog.
type CatchUp struct {
	// Total is the greatest lag since the backlog began, and Left the present one, both in offsets.
	Total int64 `json:"total"`
	Left  int64 `json:"left"`
	// SecondsLeft is an estimate from the last 30 seconds. It is 0 if the lag has not become smaller in that time.
	SecondsLeft int64 `json:"seconds_left,omitempty"`
}

// String returns a text such as "40% of 5000 waiting records processed, about 1m30s left".
func (r CatchUp) String() string {
	done := fmt.Sprintf("%.0f%% of %d waiting records processed, ", math.Floor(100*float64(r.Total-r.Left)/float64(max(1, r.Total))), r.Total)
	if r.SecondsLeft == 0 {
		return done + "and the lag is not shrinking"
	}
	return done + fmt.Sprintf("about %v left", time.Duration(min(r.SecondsLeft, math.MaxInt32))*time.Second)
}

// Rebuild is the progress of a rebuild. It covers the work of all processes.
type Rebuild struct {
	// Stores names the stores that are being recomputed.
	Stores []string `json:"stores"`
	// Progress counts offsets up to the previous version's position. Its estimate uses the average speed so far.
	Progress CatchUp `json:"progress"`
	// CaughtUp reports whether the rebuild is close enough to that position for the cutover.
	CaughtUp bool `json:"caught_up"`
}

// String returns a text such as "totals: 40% of 5000 waiting records processed, about 1m30s left".
func (r Rebuild) String() string {
	stores := strings.Join(r.Stores, ", ")
	if r.CaughtUp {
		return stores + ": caught up; the app will switch when the previous version has stopped"
	}
	return stores + ": " + r.Progress.String()
}

// HealthError is an error of an App.
type HealthError struct {
	Time    time.Time `json:"time"`
	Message string    `json:"message"`
}

// TaskHealth is the health of a task.
type TaskHealth struct {
	// Task is its [TaskID] as a word, "0_1" for partition 1 of sub-topology 0.
	Task string `json:"task"`
	// Running is false until its stores are restored.
	Running bool `json:"running"`
	// AsOf is a time in the past. All input up to that time is committed. It is the zero time if the task has not caught
	// up since it was opened.
	AsOf time.Time `json:"as_of"`
	// Lag is the number of offsets that all inputs together still have.
	Lag int64 `json:"lag"`
	// Inputs are the partitions that the task reads. It is empty until the task runs.
	Inputs []InputHealth `json:"inputs,omitempty"`
	// WaitsFor is a topic that may still get earlier records, for which a join or another ordered operator waits, or "".
	WaitsFor string `json:"waits_for,omitempty"`
	// Stuck reports whether the task does not start, or its worker is blocked, for example by a function that does not return.
	Stuck bool `json:"stuck,omitempty"`
	// Failure is the last failure of a task that has not recovered, or nil.
	Failure *FailureHealth `json:"failure,omitempty"`
	// Restores are the stores that are being restored. It is empty while the task runs.
	Restores []RestoreProgress `json:"restores,omitempty"`
}

// FailureHealth describes a failure after which a task or a sink tries again.
type FailureHealth struct {
	Error string `json:"error"`
	// Attempts is the number of consecutive failures, and RetryAt the time of the next attempt.
	Attempts int       `json:"attempts"`
	RetryAt  time.Time `json:"retry_at"`
	// PausedBy is the operator or sink that keeps its record because of topology.ErrorPolicy.PauseAfter, or "".
	PausedBy string `json:"paused_by,omitempty"`
}

// InputHealth is the progress of a task in an input partition.
type InputHealth struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Committed is the committed offset, End the end of the partition at the last fetch, with its open transactions, and Lag the difference.
	Committed int64 `json:"committed"`
	End       int64 `json:"end"`
	Lag       int64 `json:"lag"`
}

// StandbyHealth is the health of a copy of the state of a task.
type StandbyHealth struct {
	// Task is its [TaskID] as a word.
	Task string `json:"task"`
	// WarmUp reports whether the task will move to this process when the copy has caught up.
	WarmUp bool `json:"warm_up"`
	// Following is false while the stores are being opened and after a failure.
	Following bool `json:"following"`
	// Lag is the number of offsets that all changelogs together still have.
	Lag    int64          `json:"lag"`
	Stores []StandbyStore `json:"stores,omitempty"`
}

// StandbyStore is the progress of the copy of a store in changelog offsets.
type StandbyStore struct {
	Store string `json:"store"`
	// Offset is the next offset to apply, and End the end of the changelog at the last fetch.
	Offset int64 `json:"offset"`
	End    int64 `json:"end"`
}

// SinkHealth is the progress of a topology.Stream.ToSink in one partition of its topic.
type SinkHealth struct {
	Sink      string `json:"sink"`
	Partition int32  `json:"partition"`
	// Position is the next offset to write, or -1 until the target has answered.
	Position int64 `json:"position"`
	// Lag is the number of offsets that wait for the target. It is measured every second.
	Lag int64 `json:"lag"`
	// WaitsFor describes the records that a sink.Ordered target must receive before this partition can continue. It is usually empty.
	WaitsFor string `json:"waits_for,omitempty"`
	// Failure is the last failure if the sink has not recovered, or nil.
	Failure *FailureHealth `json:"failure,omitempty"`
}
