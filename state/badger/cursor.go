package badger

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/dgraph-io/badger/v4"
)

// cursor reads a run's pages. Creating a Badger iterator is expensive, because it visits every table. Runs are
// immutable, so each run keeps a few idle cursors for reuse.
type cursor struct {
	database *database
	// forward serves seeks and forward scans. backward is created only when a reverse scan moves past its first page.
	forward, backward *badger.Iterator
	// These describe the current page.
	key, page []byte
	number    uint64
	rows      []row
}

const (
	idleCursors = 2
	// largestIdlePage keeps idle cursors from holding large values.
	largestIdlePage = 64 << 10
)

// cursor returns a cursor without a position. The caller must close it.
func (d *database) cursor() *cursor {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := len(d.idle) - 1; n >= 0 {
		c := d.idle[n]
		d.idle = d.idle[:n]
		return c
	}
	// AllVersions turns off Badger's work to skip old versions. It doesn't change the result, because each key has only
	// one version.
	return &cursor{database: d, forward: d.txn.NewIterator(badger.IteratorOptions{AllVersions: true})}
}

func (c *cursor) close() {
	if c.backward != nil {
		c.backward.Close()
		c.backward = nil
	}
	d := c.database
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.idle) < idleCursors && cap(c.page) <= largestIdlePage {
		d.idle = append(d.idle, c)
	} else {
		c.forward.Close()
	}
}

// seek loads the page that would contain key. It returns the index of the first row at or after key, and whether that
// row is an exact match. key must not exceed the run's last key.
func (c *cursor) seek(key []byte) (at int, found bool, err error) {
	c.key = appendSearchKey(c.key[:0], key)
	err = c.read(c.forward, func() { c.forward.Seek(c.key) })
	for err == nil && len(key) >= cutKeyBytes && bytes.Compare(c.rows[len(c.rows)-1].key, key) < 0 {
		err = c.adjacentPage(false)
	}
	if err != nil {
		return 0, false, err
	}
	if at, found = slices.BinarySearchFunc(c.rows, key, func(r row, key []byte) int { return bytes.Compare(r.key, key) }); at == len(c.rows) {
		return 0, false, errMissingPage
	}
	return at, found, nil
}

// adjacentPage reads the next or the previous page, which must exist.
func (c *cursor) adjacentPage(reverse bool) (err error) {
	want := c.number + 1
	if reverse {
		want = c.number - 1
	}
	switch {
	case !reverse:
		err = c.read(c.forward, c.forward.Next)
	case c.backward != nil:
		err = c.read(c.backward, c.backward.Next)
	default:
		c.backward = c.database.txn.NewIterator(badger.IteratorOptions{AllVersions: true, Reverse: true})
		err = c.read(c.backward, func() {
			c.backward.Seek(c.key)
			if c.backward.Valid() {
				c.backward.Next()
			}
		})
	}
	if err == nil && c.number != want {
		return errMissingPage
	}
	return err
}

var errMissingPage = errors.New("a page is missing")

// read calls move and loads the page at the iterator's new position. Badger panics on some kinds of corruption, so
// read converts panics to errors.
func (c *cursor) read(it *badger.Iterator, move func()) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("badger cannot read a table: %.200v", r)
		}
	}()
	move()
	if !it.Valid() {
		return errMissingPage
	}
	item := it.Item()
	c.key = item.KeyCopy(c.key)
	c.page, err = item.ValueCopy(c.page)
	if err == nil {
		c.rows, c.number, err = decodePage(c.rows[:0], c.key, c.page)
	}
	return err
}

// get searches the runs from newest to oldest, and appends key's value to dst. found is false if the key is absent or
// deleted.
func get(runs []run, dst, key []byte) (_ []byte, found bool, err error) {
	k := hashKey(key)
	for i := len(runs) - 1; i >= 0; i-- {
		if !runs[i].mayHave(k) {
			continue
		}
		c := runs[i].cursor()
		at, has, err := c.seek(key)
		if has {
			dst = append(dst, c.rows[at].value...)
			found = !c.rows[at].deleted
		}
		c.close()
		if has || err != nil {
			return dst, found, err
		}
	}
	return dst, false, nil
}
