package timers

import (
	"bytes"

	"github.com/leatlog/leat/internal/plan"
)

// Coverage keeps an [Index] complete whose entries are derived from the rows of another store, the table.
//
// Such an index can be added or removed at any restart, for example with a time-to-live, so it may be missing rows. Each commit
// therefore records how much of the table the index covers. If that record isn't from the latest commit, the task scans the table
// incrementally and adds the missing entries. An index that returns may also have entries that are obsolete, so the operator must
// check the table when an entry is due.
//
//	| name (1) |  ->  | commit (8) |                          the index is complete
//	| name (1) |  ->  | commit (8) | 0 (1) | key of a row |   it is complete before that row
//
// A rebuild's commit numbers mean nothing to the app that adopts its stores. So a rebuild records the fingerprint of the
// table's last changelog record instead, which saves the app a scan of the whole table at the cutover.
type Coverage struct {
	index *Index
	key   []byte
	table plan.Store
	add   func(key, row []byte) error
	// unread is the first table key that hasn't been indexed yet, or nil if the index is complete.
	unread []byte
}

// NewCoverage returns the coverage of an index. add must add the entries for one of the table's rows. If an operator's settings
// decide which entries a row has, then each setting needs a name of its own.
func NewCoverage(index *Index, name byte, table plan.Store, add func(key, row []byte) error) *Coverage {
	return &Coverage{index: index, key: []byte{name}, table: table, add: add}
}

// Open determines how much of the table the index covers.
func (c *Coverage) Open() error {
	row, err := c.index.Get(c.key, 8)
	if err != nil {
		return err
	}
	switch {
	case row == nil, !c.isLatest(NumberAt(row, 0)):
		c.unread = []byte{}
	case len(row) > 8:
		c.unread = row[9:]
	}
	return nil
}

// IsComplete reports whether the index has the entries for all of the table's rows.
func (c *Coverage) IsComplete() bool { return c.unread == nil }

// bytesPerStep is how much of the table is read before the task may commit.
const bytesPerStep = 128 << 10

// Extend adds the next unread rows of the table to the index. worked is false if the index was already complete.
func (c *Coverage) Extend() (worked bool, err error) {
	if c.IsComplete() {
		return false, nil
	}
	from := c.unread
	read := 0
	var failed error
	c.unread = nil
	err = c.table.Scan(from, nil, false, func(key, row []byte) bool {
		if read >= bytesPerStep {
			c.unread = bytes.Clone(key)
			return false
		}
		read += len(key) + len(row)
		failed = c.add(key, row)
		return failed == nil
	})
	c.index.i.Timers.Announce(0)
	if failed != nil {
		return true, failed
	}
	return true, c.index.Broken(err)
}

// Flush records how much of the table the index covers. Call it in each commit, after the last write to the table.
func (c *Coverage) Flush() error {
	row := AppendNumber(nil, c.currentCommit())
	if !c.IsComplete() {
		row = append(append(row, 0), c.unread...)
	}
	return c.index.Put(c.key, row)
}

// currentCommit identifies the commit that is being prepared.
func (c *Coverage) currentCommit() int64 {
	ctx := c.index.i.Ctx
	if ctx.IsRebuild() {
		if fingerprint, found := c.tableFingerprint(); found {
			return fingerprint
		}
	}
	return ctx.Commits()
}

// isLatest reports whether a result of currentCommit describes the table that the task has just opened.
func (c *Coverage) isLatest(commit int64) bool {
	if fingerprint, found := c.tableFingerprint(); found && fingerprint == commit {
		return true
	}
	return commit == c.index.i.Ctx.Commits()-1
}

func (c *Coverage) tableFingerprint() (_ int64, found bool) {
	logged, ok := c.table.(interface{ Fingerprint() uint64 })
	if !ok {
		return 0, false
	}
	return int64(logged.Fingerprint()), logged.Fingerprint() != 0
}
