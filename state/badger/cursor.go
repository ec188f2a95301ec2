package badger

import (
	"bytes"
	"errors"
	"sync"

	"github.com/dgraph-io/badger/v4/table"
)

// cursor reads a run's pages in order, with Badger's iterators. It moves in one direction only.
type cursor struct {
	page // the current page

	files       *runFiles
	tableNumber int
	table       *table.Table
	iterator    *table.Iterator
	// isReversed is the iterator's direction. A page has its last row's key, so even a reverse scan first seeks forward.
	isReversed bool
	searchKey  []byte
	ahead      readAhead
}

var (
	spareCursors   = sync.Pool{New: func() any { return new(cursor) }}
	errMissingPage = errors.New("a page is damaged or missing")
)

// cursor returns a cursor without a position. The caller must close it.
func (f *runFiles) cursor() *cursor {
	c := spareCursors.Get().(*cursor)
	c.files = f
	return c
}

func (c *cursor) close() {
	c.closeIterator()
	*c = cursor{page: c.page, searchKey: c.searchKey}
	spareCursors.Put(c)
}

func (c *cursor) closeIterator() {
	if c.iterator != nil {
		_ = c.iterator.Close() // fails only for a table that has its own file
	}
}

// seek loads the page that would contain key, and returns the index of the first row at or after key. key must not exceed
// the run's last key.
func (c *cursor) seek(key []byte) (at int, err error) {
	err = readMapped(func() error {
		if err := c.enterTable(c.files.tableFor(key), false); err != nil {
			return err
		}
		c.searchKey = appendSearchKey(c.searchKey[:0], key)
		c.iterator.Seek(c.searchKey)
		return c.loadPage()
	})
	for err == nil && len(key) >= cutKeyBytes && bytes.Compare(c.lastKey(), key) < 0 {
		err = c.adjacentPage(false)
	}
	if err != nil {
		return 0, err
	}
	at, found := c.search(key)
	switch {
	case at == len(c.rows):
		return 0, errMissingPage
	case at == 0 && !found && c.number > 0:
		return 0, c.checkPreviousPage(key)
	}
	return at, nil
}

// checkPreviousPage verifies that the previous page ends before key, and returns to the current page.
//
// If a stray write has replaced one of Badger's blocks with another one, all checksums still match. A seek for a key in the
// lost block then arrives at the start of a later page, and would skip the rows in between.
func (c *cursor) checkPreviousPage(key []byte) error {
	if err := c.turnPage(-1); err != nil {
		return err
	}
	if bytes.Compare(c.lastKey(), key) >= 0 {
		return errMissingPage
	}
	return c.turnPage(1)
}

// adjacentPage loads the next or the previous page, which must exist, and reads ahead in that direction.
func (c *cursor) adjacentPage(reverse bool) error {
	step := 1
	if reverse {
		step = -1
	}
	if err := c.turnPage(step); err != nil {
		return err
	}
	return readMapped(func() error {
		offset, err := offsetIn(c.files.data, c.iterator.Value().Value)
		if err != nil {
			return err
		}
		c.ahead.advance(c.files.data, offset, len(c.encoded), reverse)
		return nil
	})
}

// turnPage loads the next page if step is 1, and the previous page if it is -1.
func (c *cursor) turnPage(step int) error {
	want := c.number + uint64(step)
	return readMapped(func() error {
		if err := c.moveIterator(step); err != nil {
			return err
		}
		if err := c.loadPage(); err != nil {
			return err
		}
		if c.number != want {
			return errMissingPage
		}
		return nil
	})
}

// moveIterator moves forward if step is 1, and backward if it is -1. Badger's iterators treat a damaged block like the end
// of the table, so the caller must check the page's number.
func (c *cursor) moveIterator(step int) error {
	reverse := step < 0
	if reverse != c.isReversed {
		current := c.iterator.Key()
		c.newIterator(reverse)
		c.iterator.Seek(current)
	}
	c.iterator.Next()
	if c.iterator.Valid() {
		return nil
	}
	next := c.tableNumber + step
	if next < 0 || next == len(c.files.tables) {
		return errMissingPage
	}
	end := c.files.tables[next].indexStart
	prefetch(c.files.data, end-tableFooterBytes, end)
	if err := c.enterTable(next, reverse); err != nil {
		return err
	}
	c.iterator.Rewind()
	return nil
}

// enterTable opens one of the run's tables. Tables aren't cached, so each scan verifies the index that it relies on.
func (c *cursor) enterTable(number int, reverse bool) (err error) {
	t := c.files.tables[number]
	c.table, err = openTable(c.files.data[t.start:t.indexStart])
	if err != nil {
		return err
	}
	c.tableNumber = number
	c.newIterator(reverse)
	return nil
}

func (c *cursor) newIterator(reverse bool) {
	c.closeIterator()
	flags := table.NOCACHE
	if reverse {
		flags |= table.REVERSED
	}
	c.iterator = c.table.NewIterator(flags)
	c.isReversed = reverse
}

// loadPage loads the page at the iterator's position.
func (c *cursor) loadPage() error {
	if !c.iterator.Valid() {
		return errMissingPage
	}
	return c.load(c.iterator.Value().Value, c.files.seed)
}
