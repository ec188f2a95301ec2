package badger

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
)

// readMapped calls a function that reads a run's mapped file, and turns its panics into errors. A disk error or a
// truncated file would otherwise kill the process with SIGBUS, and Badger panics on some kinds of damage.
func readMapped(read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("a table can't be read: %.200v", r)
		}
	}()
	return read()
}

// covers reports whether a key is within the run's range.
func (r *run) covers(key []byte) bool {
	return bytes.Compare(key, r.last) <= 0 && bytes.Compare(key, r.first) >= 0
}

// indexFor returns the table that would contain a key within the run's range, and that table's hash index.
func (r *run) indexFor(key []byte) (*tableInfo, hashIndex) {
	t := &r.tables[r.tableFor(key)]
	return t, hashIndex{r.data[t.indexStart:t.end], r.indexSeed(t.indexStart)}
}

// eachCandidate calls visit with the file offset of each page that may hold a key, until visit is done. It goes through the
// runs from newest to oldest. visit may read the run's mapped file.
func eachCandidate(runs []run, k hashedKey, visit func(r *run, t *tableInfo, page int) (done bool, err error)) error {
	return readMapped(func() error {
		var room [4]int
		for i := len(runs) - 1; i >= 0; i-- {
			r := &runs[i]
			if !r.covers(k.key) {
				continue
			}
			t, index := r.indexFor(k.key)
			pages, err := index.appendPages(room[:0], k)
			if err != nil {
				return err
			}
			for _, offset := range pages {
				if done, err := visit(r, t, t.start+offset); done || err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// mayHave reports whether one of the runs can have a row with this key. A damaged run can have any row.
func mayHave(runs []run, key []byte) bool {
	if len(runs) == 0 {
		return false
	}
	found := false
	err := eachCandidate(runs, hashKey(key), func(*run, *tableInfo, int) (bool, error) {
		found = true
		return true, nil
	})
	return found || err != nil
}

var (
	sparePages   = sync.Pool{New: func() any { return new(page) }}
	errWrongPage = errors.New("a page is in the wrong place")
)

// get appends key's latest value to dst. found is false if the key is absent or deleted.
func get(runs []run, dst, key []byte) (_ []byte, found bool, err error) {
	p := sparePages.Get().(*page)
	defer sparePages.Put(p)
	k := hashKey(key)
	err = eachCandidate(runs, k, func(r *run, t *tableInfo, offset int) (bool, error) {
		prefetchLargePage(r.data[:t.indexStart], offset)
		if err := p.load(r.data[offset:t.indexStart], r.seed); err != nil {
			return false, err
		}
		if at, has := p.search(key); has {
			dst = append(dst, p.rows[at].value...)
			found = !p.rows[at].deleted
			return true, nil
		}
		// The index has pointed here for some key's sake. If that key is missing too, a stray write has replaced the page.
		isCollision := slices.ContainsFunc(p.rows, func(other row) bool { return hashKey(other.key).fingerprint() == k.fingerprint() })
		if !isCollision {
			return false, errWrongPage
		}
		return false, nil
	})
	return dst, found, err
}
