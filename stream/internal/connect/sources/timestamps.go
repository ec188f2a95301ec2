package sources

import (
	"cmp"
	"time"

	"github.com/leatlog/leat/topology/source"
)

// A snapshot doesn't say when its rows changed. Suppose that an app stops at 12:00, a customer signs up at 12:10 and orders at
// 12:20, and the table is reloaded at 13:00. If the customer's row had the timestamp 13:00, the order wouldn't find it. So the row
// gets 12:00, the last time at which the table was current. It then follows the orders that were joined before the stop, and
// precedes those that have waited, both live and in a replay.

const (
	// saveCurrentInterval is how often an idle table commits bookmark.CurrentAt. A crash can set that time back by this much.
	saveCurrentInterval = time.Minute
	// maxClockLead is how far another system's clock may be ahead of ours. Timestamps further in the future are assumed
	// to be wrong, and don't advance bookmark.CurrentAt.
	maxClockLead = time.Minute
)

// timestampOf returns the timestamp with which a record is written.
func (s *session) timestampOf(r source.Record[[]byte, []byte]) time.Time {
	b := &s.bookmark
	at := r.Time
	if s.Table && r.Snapshot {
		keepsEarlierTime := !b.Loaded && !at.IsZero() && at.Before(b.ClearedAt)
		if !keepsEarlierTime {
			at = cmp.Or(b.ClearedAt, at, b.CurrentAt)
		}
	}
	if at.IsZero() {
		return s.cfg.Now()
	}
	return at
}

// noteCurrent advances bookmark.CurrentAt. Each row's timestamp counts too, so that a reload is never older than the rows it replaces.
func (s *session) noteCurrent(at time.Time) {
	if s.Table && at.After(s.bookmark.CurrentAt) && at.Sub(s.cfg.Now()) < maxClockLead {
		s.bookmark.CurrentAt = at
	}
}

// saveCurrent records how far a table's source has caught up. If nothing has been committed for age, it also requests
// a commit, so that an idle table saves its progress.
func (s *session) saveCurrent(age time.Duration) {
	if !s.Table || s.readUntil == 0 {
		return
	}
	s.noteCurrent(time.UnixMilli(min(s.readUntil, s.cfg.Now().UnixMilli())))
	if time.Since(s.committedAt) >= age {
		s.open.changed = true
	}
}
