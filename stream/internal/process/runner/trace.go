package runner

import (
	"runtime"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/health/symptom"
)

// maxTraceBytes limits the stack traces of all goroutines together.
const maxTraceBytes = 64 << 20

// Busy returns the task that the worker is running, and a function that captures its stack. trace is nil between
// tasks.
func (r *Runner) Busy() (id plan.TaskID, trace func() symptom.Trace) {
	t := r.worker.CurrentTask()
	if t == nil {
		return id, nil
	}
	return t.ID, func() symptom.Trace {
		stack := stackOf(r.goroutine)
		if r.worker.CurrentTask() != t { // the worker has just moved on
			return symptom.Trace{}
		}
		return symptom.Trace{Location: t.Locate(stack), Stack: stack}
	}
}

// ownTraceHeader returns the beginning of the calling goroutine's stack trace, such as "goroutine 42 ".
func ownTraceHeader() string {
	buffer := make([]byte, 64)
	words := strings.SplitAfter(string(buffer[:runtime.Stack(buffer, false)]), " ")
	return words[0] + words[1]
}

// stackOf returns the stack trace that begins with a header, or "". Go can only trace another goroutine by tracing all of them.
func stackOf(header string) string {
	for size := 1 << 20; size <= maxTraceBytes; size *= 4 {
		buffer := make([]byte, size)
		n := runtime.Stack(buffer, true)
		_, rest, found := strings.Cut(string(buffer[:n]), "\n\n"+header)
		stack, _, hasNext := strings.Cut(rest, "\n\n")
		if found && (hasNext || n < size) {
			return header + strings.TrimSpace(stack)
		}
		if n < size {
			break
		}
	}
	return ""
}
