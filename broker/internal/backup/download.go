package backup

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"slices"
)

const (
	// A download has two windows: it fetches one while it processes the other. A window ends at either limit.
	windowBytes    = 64 << 20
	windowRequests = 256
	// brokerWindowBytes replaces windowBytes in a running broker, which has less memory to spare than a restore.
	brokerWindowBytes = 4 << 20
	// parallelReads is how many requests a download sends at once.
	parallelReads = 16
	// Extents of one object are fetched together if at most maxGap bytes lie between them, up to maxRead bytes in all.
	maxGap  = 256 << 10
	maxRead = 8 << 20
)

// wanted is an extent to download, and the index of its chain.
type wanted struct {
	extent
	chain int
	// due is the lowest manifest number among this extent and its chain's later ones. It never decreases along a chain.
	due int64
}

// inDownloadOrder lists the extents of several chains, roughly in the order of their upload. Each chain's extents stay
// in order.
func inDownloadOrder(chains []chain) []wanted {
	var list []wanted
	for i, c := range chains {
		first := len(list)
		due := int64(math.MaxInt64)
		for _, e := range slices.Backward(c.Extents) {
			due = min(due, e.Object.Manifest)
			list = append(list, wanted{extent: e, chain: i, due: due})
		}
		slices.Reverse(list[first:])
	}
	slices.SortStableFunc(list, func(a, b wanted) int { return cmp.Compare(a.due, b.due) })
	return list
}

// window is a part of a download that fits in memory.
type window struct {
	extents []windowExtent
	reads   []*rangeRead
	buffer  []byte
}

type windowExtent struct {
	wanted
	read *rangeRead
}

// rangeRead is one request for a part of an object.
type rangeRead struct {
	object   object
	from, to int64
	data     []byte
	// damage is set if the object is missing or too short.
	damage *ObjectError
}

// fill makes w the next window of list, and returns the rest of the list. Neighbors in a pack share a request, so the
// number of requests follows the number of packs, and not the number of partitions.
func (w *window) fill(list []wanted, limit int64) (rest []wanted) {
	w.extents = nil
	w.reads = nil
	lastRead := map[object]*rangeRead{}
	size := int64(0)
	for ; len(list) > 0 && size < limit && len(w.reads) < windowRequests; list = list[1:] {
		e := list[0]
		r := lastRead[e.Object]
		if r == nil || !r.canInclude(e.extent) {
			r = &rangeRead{object: e.Object, from: e.Position, to: e.Position}
			lastRead[e.Object] = r
			w.reads = append(w.reads, r)
		}
		size += e.Position + e.Size - r.to
		r.to = e.Position + e.Size
		w.extents = append(w.extents, windowExtent{wanted: e, read: r})
	}
	w.buffer = slices.Grow(w.buffer[:0], int(size))[:size]
	free := w.buffer
	for _, r := range w.reads {
		r.data = free[:r.to-r.from]
		free = free[len(r.data):]
	}
	return list
}

func (r *rangeRead) canInclude(e extent) bool {
	gap := e.Position - r.to
	return gap >= 0 && gap <= maxGap && e.Position+e.Size-r.from <= maxRead
}

func (s Store) fetch(w *window) error {
	return s.each(len(w.reads), parallelReads, func(i int) error {
		r := w.reads[i]
		err := s.readAt(r.object, r.data, r.from)
		if damage, ok := asDamage(err); ok {
			r.damage = damage
			return nil
		}
		return err
	})
}

func (s Store) readAt(o object, data []byte, position int64) error {
	name := o.name()
	return s.retry(name, func() error { return s.Bucket.ReadAt(s.Context, name, data, position) })
}

// contentOf returns the verified content of an extent that has been fetched.
//
// Before an extent counts as damaged, it is read again on its own. It may have been garbled on the way, or may lie in the
// part of a truncated object that still exists.
func (s Store) contentOf(e windowExtent) ([]byte, error) {
	data := e.read.data[e.Position-e.read.from:][:e.Size]
	switch damage := e.read.damage; {
	case damage == nil && e.verify(data) == nil:
		return data, nil
	case damage != nil && errors.Is(damage, fs.ErrNotExist):
		return nil, damage
	}
	if err := s.readAt(e.Object, data, e.Position); err != nil {
		return nil, err
	}
	return data, e.verify(data)
}

// readChains passes the verified content of each extent to visit, along with the index of its chain. Each chain's
// extents arrive in order. The data is valid only during the call, and calls don't overlap.
func (s Store) readChains(chains []chain, visit func(chain int, batches []byte) error) error {
	return s.scanChains(chains, visit, func(_ int, _ extent, damage *ObjectError) error { return damage })
}

// scanChains is like readChains, but passes each missing or damaged extent to skip, and continues if skip returns nil.
func (s Store) scanChains(chains []chain, visit func(chain int, batches []byte) error, skip func(chain int, e extent, damage *ObjectError) error) error {
	deliver := func(w *window) error {
		for _, e := range w.extents {
			data, err := s.contentOf(e)
			if damage, ok := asDamage(err); ok {
				err = skip(e.chain, e.extent, damage)
			} else if err == nil {
				err = visit(e.chain, data)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	list := inDownloadOrder(chains)
	ready, next := &window{}, &window{}
	for len(list) > 0 || len(ready.extents) > 0 {
		list = next.fill(list, cmp.Or(s.windowBytes, windowBytes))
		steps := []func() error{
			func() error { return deliver(ready) },
			func() error { return s.fetch(next) },
		}
		if err := s.each(len(steps), len(steps), func(i int) error { return steps[i]() }); err != nil {
			return err
		}
		ready, next = next, ready
	}
	return nil
}

// readChain is like readChains for a single chain.
func (s Store) readChain(c chain, visit func(batches []byte) error) error {
	return s.readChains([]chain{c}, func(_ int, batches []byte) error { return visit(batches) })
}
