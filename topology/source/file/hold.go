package file

import (
	"errors"
	"time"
)

var (
	errNoTableInput  = errors.New("the table has no input, and joins are waiting for its rows: check the path, or write a blank line if the table is empty")
	errUnfinishedRow = errors.New("the table's last row may be incomplete, so joins are waiting for it: add a line ending")
	errOpenPipe      = errors.New("the table is waiting for the end of standard input: add file.Follow if the pipe stays open")
)

// hold keeps a source from reporting that it has caught up when it has nothing to read, but knows that rows are still
// missing. A hold that lasts for quietTime is reported as a problem in the log and the console.
type hold struct {
	warn func(error)
	// since is zero while there is no hold.
	since time.Time
	// reported is the text of the current problem, if there is one.
	reported string
}

// update starts or continues the hold. A nil reason ends it.
func (h *hold) update(reason error) {
	switch {
	case reason == nil:
		if h.reported != "" {
			h.warn(nil)
		}
		*h = hold{warn: h.warn}
	case h.since.IsZero():
		h.since = time.Now()
	case h.reported != reason.Error() && time.Since(h.since) > quietTime:
		h.reported = reason.Error()
		h.warn(reason)
	}
}

// report ends the hold, and reports a problem at once. nil ends the problem.
func (h *hold) report(problem error) {
	if problem == nil {
		h.update(nil)
	} else if h.reported != problem.Error() {
		h.since = time.Time{}
		h.reported = problem.Error()
		h.warn(problem)
	}
}
