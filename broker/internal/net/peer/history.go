package peer

import "slices"

// History lists the recent runs of a data directory, oldest first. A node stores it before it shows it
// to others, which remember its end. An old copy of the directory lacks the time that they remember.
//
// All times come from the node's own clock and never decrease. A wrong clock can hide an old copy, but
// never makes the real directory look like one.
type History []Run

// Run is a time in which a process used a data directory, in ms since 1970.
type Run struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// maxRuns makes a history fit into a frame of the handshake.
const maxRuns = 64

// End returns the end of the last run, or 0.
func (h History) End() int64 {
	if len(h) == 0 {
		return 0
	}
	return h[len(h)-1].To
}

// Begin returns a copy with a new run.
func (h History) Begin(now int64) History {
	now = max(now, h.End()+1)
	return append(slices.Clone(h[max(0, len(h)+1-maxRuns):]), Run{now, now})
}

// Extend returns a copy whose last run lasts until now.
func (h History) Extend(now int64) History {
	h = slices.Clone(h)
	h[len(h)-1].To = max(now, h.End())
	return h
}

// Lacks reports whether a time is between two runs.
func (h History) Lacks(at int64) bool {
	next := slices.IndexFunc(h, func(r Run) bool { return at <= r.To })
	return next > 0 && at < h[next].From
}
