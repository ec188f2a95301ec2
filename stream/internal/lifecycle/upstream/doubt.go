package upstream

import (
	"fmt"
	"strings"
	"time"
)

const (
	// searchWait is how long a reader holds its inputs while all searches fail.
	searchWait = time.Minute
	// unreadWait is how long it holds them if only some plans are unread. Those apps are probably unrelated, so the wait just covers
	// the election of a leader.
	unreadWait = 15 * time.Second
	// quietWait is how long the first search may take before health mentions it.
	quietWait = 2 * time.Second
)

// doubt decides whether a process that has begun to take snapshots must hold all inputs, because it doesn't know yet who writes them.
// Otherwise it would take a stopped upstream app for a quiet producer. The zero value is the state before the first search.
type doubt struct {
	since time.Time
	// isSettled is set once a search has read all plans. Until then, unread and err come from the latest searches.
	isSettled bool
	unread    []string
	err       error
}

// begin starts the wait, unless it has begun already.
func (d *doubt) begin(now time.Time) {
	if d.since.IsZero() || now.Before(d.since) {
		d.since = now
	}
}

// observe takes the outcome of a search.
func (d *doubt) observe(unread []string, err error) {
	d.err = err
	if err == nil {
		d.unread = unread
		d.isSettled = d.isSettled || len(unread) == 0
	}
}

// holds reports whether the inputs must wait. They never wait for longer than they would for a stalled app.
func (d *doubt) holds(now time.Time, patience time.Duration) bool {
	wait := searchWait
	if len(d.unread) > 0 {
		wait = unreadWait
	}
	return !d.isSettled && (d.since.IsZero() || now.Sub(d.since) < min(wait, patience))
}

// describe explains a doubt that has lasted for more than a moment, and otherwise returns "".
func (d *doubt) describe(now time.Time, patience time.Duration) string {
	if d.isSettled || d.since.IsZero() || now.Sub(d.since) < quietWait {
		return ""
	}
	cause := "the search for them hasn't ended"
	if len(d.unread) > 0 {
		cause = "the plans of these apps can't be read: " + strings.Join(d.unread, ", ")
	} else if d.err != nil {
		cause = d.err.Error()
	}
	if d.holds(now, patience) {
		return fmt.Sprintf("%s; joins, windows and timers are waiting", cause)
	}
	return fmt.Sprintf("%s; joins, windows and timers have stopped waiting", cause)
}
