package peer

import "slices"

// History lists the recent periods during which a data directory was in use, oldest first. It lets other nodes detect
// that the directory has been replaced by an old copy. A node saves its history before sending it, and the other
// nodes remember where it ended.
//
// Suppose that they last saw a history ending at 12:00. At 13:00, the node is restored from a backup taken at 10:00.
// Its history now has a gap from 10:00 to 13:00, and the remembered time falls in that gap.
//
// All times come from the node's own clock and never decrease. A wrong clock can hide an old copy, but can't cause a
// false alarm.
type History []Run

// Run is a period during which one process used a data directory, in Unix milliseconds.
type Run struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// maxRuns keeps a history small enough for a handshake frame.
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

// Lacks reports whether a time falls in a gap between two runs. If another node saw this node running at that time,
// this history must come from an old copy of the directory.
func (h History) Lacks(at int64) bool {
	next := slices.IndexFunc(h, func(r Run) bool { return at <= r.To })
	return next > 0 && at < h[next].From
}
