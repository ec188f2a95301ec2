package stores

import (
	"bytes"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// expiry removes table rows whose time to live has passed. Operators ignore an expired row even before it is removed.
// Each removal is a timer. With an event-time TTL, it is therefore ordered deterministically among the updates.
//
// An index store has one entry per row, dated at or before the row's timestamp. Renewing a row doesn't touch the
// index. When an entry comes due, it either removes its row, or is rescheduled for the row's current timestamp.
//
// A TTL can be added or removed at any restart, so the index may be missing rows. Each commit therefore records how
// much of the table the index covers. If that record isn't from the latest commit, the task scans the table
// incrementally and adds the missing entries.
//
//	| 'm' |  ->  | commit (8) |                          the index is complete
//	| 'm' |  ->  | commit (8) | 0 (1) | key of a row |   it is complete before that row
//
// A rebuild's commit numbers mean nothing to the app that adopts its stores. So a rebuild records the fingerprint of the
// table's last changelog record instead, which saves the app a scan of the whole table at the cutover.
type expiry struct {
	cache *KeyValueCache
	node  *graph.Node
	ttl   plan.TTL
	index timers.KeyedIndex
	// known caches the time of each key's index entry, to avoid a read on every write. knownBytes is the cache's size.
	known      map[string]int64
	knownBytes int
	// unread is the first table key that hasn't been indexed yet, or nil if the index is complete.
	unread []byte
	// clock is nil for an event-time TTL.
	clock *run.Clock
	// position is nil for a wall-time TTL, and for a processor's store, which emits nothing.
	position *run.ExpiryPosition
}

var coverageKey = []byte{'m'}

func newExpiry(c *KeyValueCache, n *graph.Node) *expiry {
	return &expiry{cache: c, node: n, ttl: n.TTL, index: timers.KeyedIndex{Index: timers.NewIndex(c.I, n.Name, n.IndexStore().Name)}, known: map[string]int64{}}
}

// expired reports whether a row with this timestamp has expired. In event time, a row expires once its timer's turn
// has passed.
func (x *expiry) expired(timestamp int64) bool {
	if x.ttl.Wall {
		return timestamp <= x.clock.Now()-x.ttl.MS
	}
	now := &x.cache.I.Stamp
	fires := timestamp + x.ttl.MS - 1
	return fires < now.Time || (fires == now.Time && x.cache.I.Time.Rank(x.node) < now.Rank && now.Rank != plan.LastRank)
}

// Open determines how much of the table the index covers.
func (x *expiry) Open() error {
	coverage, err := x.index.Get(coverageKey, 8)
	if err != nil {
		return err
	}
	switch {
	case coverage == nil, !x.isLatest(timers.NumberAt(coverage, 0)):
		x.unread = []byte{}
	case len(coverage) > 8:
		x.unread = coverage[9:]
	}
	return nil
}

// currentCommit identifies the commit that is being prepared.
func (x *expiry) currentCommit() int64 {
	ctx := x.cache.I.Ctx
	if ctx.IsRebuild() {
		if fingerprint, found := x.tableFingerprint(); found {
			return fingerprint
		}
	}
	return ctx.Commits()
}

// isLatest reports whether a result of currentCommit describes the table that the task has just opened.
func (x *expiry) isLatest(commit int64) bool {
	if fingerprint, found := x.tableFingerprint(); found && fingerprint == commit {
		return true
	}
	return commit == x.cache.I.Ctx.Commits()-1
}

func (x *expiry) tableFingerprint() (_ int64, found bool) {
	logged, ok := x.cache.Store.(interface{ Fingerprint() uint64 })
	if !ok {
		return 0, false
	}
	return int64(logged.Fingerprint()), logged.Fingerprint() != 0
}

// track makes sure that the index has an entry for a row.
func (x *expiry) track(raw string, timestamp int64) error {
	timestamp = max(0, timestamp)
	if due, found := x.known[raw]; found && due <= timestamp {
		return nil
	}
	id := []byte(raw)
	due, found, err := x.index.Find(id)
	if err == nil && (!found || due > timestamp) {
		due, err = timestamp, x.index.Replace(due, found, timestamp, id, []byte{})
	}
	if !x.ttl.Wall {
		x.cache.I.Timers.Announce(due + x.ttl.MS)
	}
	const perKey = 64
	x.knownBytes += len(raw) + perKey
	if x.knownBytes > x.cache.Limit/2 {
		x.known = map[string]int64{}
		x.knownBytes = 0
	}
	x.known[strings.Clone(raw)] = due // copy raw, which may keep a shared string block alive (see run/decode.go)
	return err
}

// Punctuate completes the index, and removes expired rows whose removal doesn't have to be ordered.
func (x *expiry) Punctuate() error {
	if err := x.cache.I.Timers.WorkOff(x.step); err != nil {
		return err
	}
	return x.cache.I.Timers.FireByClock(x.node)
}

func (x *expiry) step() (worked bool, err error) {
	if x.unread != nil {
		return true, x.readRows()
	}
	if x.ttl.Wall || x.cache.eager {
		return false, nil
	}
	return x.cache.I.Timers.FireIfPassed(x) // the flush may have just indexed rows that are already due
}

// Due implements [run.TimerQueue].
func (x *expiry) Due() (int64, error) {
	if x.unread != nil { // an unindexed row may expire first, so make Fire finish the index now
		return 0, nil
	}
	timestamp, err := x.index.Next()
	if timestamp == run.Never {
		return run.Never, err
	}
	return timestamp + x.ttl.MS, err
}

// Fire removes the row for the earliest index entry, unless the row has been renewed. Rows are therefore removed in
// order of timestamp and key.
func (x *expiry) Fire() error {
	if x.unread != nil {
		return x.readRows()
	}
	timestamp, id, row, err := x.index.Pop()
	if err != nil || row == nil {
		return err
	}
	delete(x.known, string(id))
	if err := x.index.Forget(id); err != nil {
		return err
	}
	c := x.cache
	e, err := c.FindEncoded(c.page, id)
	switch {
	case err != nil:
		return err
	case !e.Present:
	case e.Timestamp <= timestamp:
		deadline := timestamp + x.ttl.MS
		if x.position != nil {
			c.I.Stamp = c.I.Time.WithKey(x.position.Timer(deadline), e.Raw)
			x.position.Removed(deadline)
		} else if !x.ttl.Wall {
			c.I.Stamp = c.I.Time.WithKey(c.I.Time.Timer(x.node, deadline-1, 0), e.Raw)
		}
		c.Remove(e, e.Timestamp+x.ttl.MS)
	default:
		if err := x.track(e.Raw, e.Timestamp); err != nil {
			return err
		}
	}
	return c.Relieve()
}

// Follow implements [run.Timed].
func (x *expiry) Follow(int64) {}

// Hold implements [run.Timed].
func (x *expiry) Hold(w plan.Watermark) plan.Watermark {
	if x.ttl.Wall {
		return w
	}
	return run.HoldForTimers(x, w)
}

// rowsPerStep is how many rows of the table are read before the task may commit.
const rowsPerStep = 4096

// readRows adds the next unread rows of the table to the index.
func (x *expiry) readRows() error {
	c := x.cache
	from := x.unread
	read := 0
	var failed error
	x.unread = nil
	err := c.Store.Scan(from, nil, false, func(key, row []byte) bool {
		read++
		switch {
		case read > rowsPerStep:
			x.unread = bytes.Clone(key)
		case len(row) < TimestampSize:
			failed = c.Broken(ErrTooShort)
		default:
			failed = x.track(string(key), timers.NumberAt(row, 0))
		}
		return failed == nil && x.unread == nil
	})
	c.I.Timers.Announce(0)
	if failed != nil {
		return failed
	}
	return c.Broken(err)
}

// Flush removes any expired rows that the table's flush has just written, and records how much of the table the index
// covers.
func (x *expiry) Flush() error {
	if err := run.InOrder(x.Punctuate, x.cache.Flush); err != nil {
		return err
	}
	if x.position != nil {
		next, err := x.Due()
		if err != nil {
			return err
		}
		x.position.Flushed(next)
	}
	coverage := timers.AppendNumber(nil, x.currentCommit())
	if x.unread != nil {
		coverage = append(append(coverage, 0), x.unread...)
	}
	return x.index.Put(coverageKey, coverage)
}

// expired reports whether a row with this timestamp should be treated as removed, even if it is still stored. In an
// eager table, readers have seen every row, so a row stays visible until its tombstone has been emitted.
func (c *KeyValueCache) expired(timestamp int64) bool {
	return c.expiry != nil && (!c.eager || c.expiry.ttl.Wall) && c.expiry.expired(timestamp)
}

// Renew prepares an entry for a new value. If the entry was removed, Renew resets its timestamp. Only the cache
// remembers the time of a removal, so keeping it would make results depend on evictions.
func (c *KeyValueCache) Renew(e *Entry, timestamp int64) {
	if !e.Present {
		e.Timestamp = timestamp
	}
}
