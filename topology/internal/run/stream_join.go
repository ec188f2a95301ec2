package run

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
)

// StreamJoin describes a join of two streams.
type StreamJoin[K, A, B, R any] struct {
	Policy Policy
	Key    Serde[K]
	A      Serde[A]
	B      Serde[B]
	// A record of the second stream is a partner if it is at most Before milliseconds earlier and After
	// milliseconds later than the record of the first stream.
	Before, After, Grace int64
	// Both returns the result for two partners. OnlyA and OnlyB return the result for a record without a
	// partner, or are nil.
	Both  func(A, B) R
	OnlyA func(A) R
	OnlyB func(B) R
}

// span returns how long a record is kept for partners.
func (spec *StreamJoin[K, A, B, R]) span() int64 {
	return max(spec.Before, 0) + max(spec.After, 0) + spec.Grace
}

// Bucket returns the length of the span of time that shares a row, in milliseconds. A record looks for
// partners in about five rows, and each new record writes its row again. Longer spans would be expensive
// for keys with many records, shorter ones for all others.
func (spec *StreamJoin[K, A, B, R]) Bucket() int64 {
	return max(1, (spec.Before+spec.After)/4, spec.span()/64)
}

// streamJoiner joins two streams. The result for a record depends only on the records before it and on the
// event time of the operator, not on when punctuate is called: after its deadline a record has no partners
// any more, whether it was emitted or not.
type streamJoiner[K, A, B, R any] struct {
	cache windowCache
	// spare passes the key of the current record to the cache, and takes rows that are not cached.
	spare cell[K, *joinRows[A, B]]
	spec  StreamJoin[K, A, B, R]
	// bucket and span are those of spec.
	bucket, span int64
	first        joinSide[K, A, B, A, B, R]
	second       joinSide[K, A, B, B, A, R]
	// overflow has, for keys with several rows in a bucket, how many milliseconds after the first row the
	// last one is.
	overflow map[fullKey]int64
	// due has the records that are emitted without a partner if they do not find one.
	due  minHeap[dueRecord]
	next *outlet[K, R]
	out  Record[K, R]
	raw  []byte
}

// fullKey is a key that has several rows in a bucket.
type fullKey struct {
	start int64
	raw   string
}

// joinSide joins the records X of one stream with their partners Y.
type joinSide[K, A, B, X, Y, R any] struct {
	*input[K, X]
	// second is set for the second stream.
	second bool
	// before and after, in milliseconds, limit the partners of a record.
	before, after int64
	both          func(X, Y) R
	// only is nil if a record without a partner has no result. partnersWait is set if partners have one.
	only         func(X) R
	partnersWait bool
	mine         func(*joinRows[A, B]) *[]joinRecord[X]
	theirs       func(*joinRows[A, B]) []joinRecord[Y]
}

// Compile creates the operator.
func (spec *StreamJoin[K, A, B, R]) Compile(i *Instance, n *graph.Node) any {
	cells := newCellType[K, *joinRows[A, B]](spec.Key, joinRowsSerde[A, B]{spec.A, spec.B})
	j := &streamJoiner[K, A, B, R]{
		cache: newWindowCache(i, n, cells, spec.span()+spec.Bucket(), spec.Bucket()), spec: *spec,
		bucket: spec.Bucket(), span: spec.span(), next: next[K, R](i, n), overflow: map[fullKey]int64{},
		first: joinSide[K, A, B, A, B, R]{
			input: newInput(i, n, Input[K, A]{spec.Policy, spec.Key, spec.A}), before: spec.Before, after: spec.After,
			both: spec.Both, only: spec.OnlyA, partnersWait: spec.OnlyB != nil,
			mine:   func(rows *joinRows[A, B]) *[]joinRecord[A] { return &rows.a },
			theirs: func(rows *joinRows[A, B]) []joinRecord[B] { return rows.b },
		},
		second: joinSide[K, A, B, B, A, R]{
			input: newInput(i, n, Input[K, B]{spec.Policy, spec.Key, spec.B}), second: true, before: spec.After, after: spec.Before,
			both: func(b B, a A) R { return spec.Both(a, b) }, only: spec.OnlyB, partnersWait: spec.OnlyA != nil,
			mine:   func(rows *joinRows[A, B]) *[]joinRecord[B] { return &rows.b },
			theirs: func(rows *joinRows[A, B]) []joinRecord[A] { return rows.a },
		},
	}
	i.stateful = append(i.stateful, j)
	return ports{
		sink[K, A](func(r *Record[K, A]) error { return processJoin(j, &j.first, r) }),
		sink[K, B](func(r *Record[K, B]) error { return processJoin(j, &j.second, r) }),
	}
}

// deadline returns the last moment at which a record can find a partner that is not late.
func (s *joinSide[K, A, B, X, Y, R]) deadline(timestamp, grace int64) int64 {
	return timestamp + max(s.after, 0) + grace
}

func processJoin[K, A, B, X, Y, R any](j *streamJoiner[K, A, B, R], s *joinSide[K, A, B, X, Y, R], r *Record[K, X]) error {
	j.cache.clock.observe(r.Timestamp)
	switch {
	case s.noValue(r):
		return s.drop(plan.DropNullValue)
	case s.noKey(r) && s.only == nil:
		return s.drop(plan.DropNullKey)
	case s.noKey(r):
		j.out = Record[K, R]{nullKey: r.nullKey, Key: r.Key, Value: s.only(r.Value), Timestamp: r.Timestamp, Headers: r.Headers}
		return j.next.send(&j.out)
	case s.deadline(r.Timestamp, j.spec.Grace) < j.cache.clock.time:
		return s.drop(plan.DropLate)
	}
	var err error
	if j.raw, err = j.spec.Key.Append(j.raw[:0], r.Key); err != nil {
		return s.handle(wrap("key", err), r)
	}
	j.spare.key = r.Key
	encoded, err := s.Value.Append([]byte{}, r.Value)
	if err != nil {
		return s.handle(wrap("value", err), r)
	}
	joined, err := joinPartners(j, s, r)
	if err != nil {
		return err
	}
	record := joinRecord[X]{r.Timestamp, r.Value, encoded, joined}
	e, err := j.rowFor(r.Timestamp, record.size())
	if err != nil {
		return err
	}
	rows := j.cell(e).value
	if rows == nil {
		rows = &joinRows[A, B]{}
	}
	mine := s.mine(rows)
	*mine = insert(*mine, record)
	rows.size += record.size()
	j.cell(e).value = rows
	j.cache.changed(e, true, r.Timestamp)
	if !joined && s.only != nil {
		j.due.push(dueRecord{s.deadline(r.Timestamp, j.spec.Grace), r.Timestamp, s.second, e.page.start, e.raw})
	}
	if j.cache.full() {
		return j.relieve()
	}
	return nil
}

// cell returns the key and the row of an entry.
func (j *streamJoiner[K, A, B, R]) cell(e *entry) *cell[K, *joinRows[A, B]] {
	return e.cell.(*cell[K, *joinRows[A, B]])
}

func (j *streamJoiner[K, A, B, R]) figures() plan.CacheFigures { return j.cache.figures() }

// rowFor returns the row for a record of the current key: the first one of its bucket that is not full.
func (j *streamJoiner[K, A, B, R]) rowFor(timestamp int64, size int) (*entry, error) {
	first := max(0, timestamp) / j.bucket * j.bucket
	start := first
	if len(j.overflow) > 0 {
		start += j.overflow[fullKey{first, string(j.raw)}]
	}
	for {
		e, err := j.cache.find(j.cache.pageAt(start), j.raw, &j.spare)
		if err != nil {
			return nil, err
		}
		if rows := j.cell(e).value; rows == nil || rows.size+size <= fullJoinRow || rows.size == 0 || start+1 == first+j.bucket {
			return e, nil
		}
		start++
		j.overflow[fullKey{first, e.raw}] = start - first
	}
}

// joinPartners emits the results of a record with its partners. It reports whether there are any.
func joinPartners[K, A, B, X, Y, R any](j *streamJoiner[K, A, B, R], s *joinSide[K, A, B, X, Y, R], r *Record[K, X]) (joined bool, err error) {
	from, to, now := max(0, r.Timestamp-s.before), r.Timestamp+s.after, j.cache.clock.time
	first, _ := slices.BinarySearchFunc(j.cache.pages, from/j.bucket*j.bucket, pageOrder)
	for at := first; at < len(j.cache.pages) && j.cache.pages[at].start/j.bucket*j.bucket <= to; at++ {
		p := j.cache.pages[at]
		e := p.entries[string(j.raw)]
		if e == nil && p.complete {
			continue
		}
		if e, err = j.cache.find(p, j.raw, &j.spare); err != nil {
			return false, err
		}
		rows := j.cell(e).value
		if rows == nil {
			continue
		}
		changed := false
		partners := between(s.theirs(rows), from, to)
		for k := range partners {
			partner := &partners[k]
			if s.partnersWait && !partner.joined {
				if partner.timestamp+max(s.before, 0)+j.spec.Grace < now {
					continue // it is emitted without a partner
				}
				partner.joined, changed = true, true
			}
			joined = true
			j.out = Record[K, R]{Key: r.Key, Value: s.both(r.Value, partner.value), Timestamp: max(r.Timestamp, partner.timestamp), Headers: r.Headers}
			if err := j.next.send(&j.out); err != nil {
				return false, err
			}
		}
		if changed {
			j.cache.changed(e, true, r.Timestamp)
		}
	}
	return joined, nil
}

// open reads the mark, the buckets and the records that wait for a partner.
func (j *streamJoiner[K, A, B, R]) open() error {
	if err := j.cache.clock.open(); err != nil {
		return err
	}
	return eachRow(j.cache.i, j.cache.operator, j.cache.store, nil, j.cache.clock.key, func(key, stored []byte) error {
		start, raw, _ := statekey.SplitWindowKey(key)
		if len(j.cache.pages) == 0 || j.cache.pages[len(j.cache.pages)-1].start != start {
			j.cache.pages = append(j.cache.pages, newPage(start, false))
		}
		if j.first.only == nil && j.second.only == nil {
			return nil
		}
		_, err := j.cache.decode(&j.spare, stored)
		if err == nil {
			await(j, &j.first, j.spare.value, start, string(raw))
			await(j, &j.second, j.spare.value, start, string(raw))
		}
		return j.cache.broken(err)
	})
}

// await adds the records of a row that wait for a partner to due.
func await[K, A, B, X, Y, R any](j *streamJoiner[K, A, B, R], s *joinSide[K, A, B, X, Y, R], rows *joinRows[A, B], start int64, raw string) {
	if s.only == nil {
		return
	}
	for _, r := range *s.mine(rows) {
		// Records that were due at the last flush were emitted then, but a changelog may still have them.
		if deadline := s.deadline(r.timestamp, j.spec.Grace); !r.joined && deadline >= j.cache.clock.time {
			j.due.push(dueRecord{deadline, r.timestamp, s.second, start, raw})
		}
	}
}

// punctuate emits the records that cannot find a partner any more.
func (j *streamJoiner[K, A, B, R]) punctuate() error {
	for now := j.cache.clock.time; len(j.due) > 0 && j.due[0].deadline < now; {
		d := j.due.pop()
		var err error
		if d.second {
			err = emitAlone(j, &j.second, d)
		} else {
			err = emitAlone(j, &j.first, d)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// emitAlone emits and removes the records of d that have not found a partner.
func emitAlone[K, A, B, X, Y, R any](j *streamJoiner[K, A, B, R], s *joinSide[K, A, B, X, Y, R], d dueRecord) error {
	p := j.cache.pageAt(d.start)
	e := p.entries[d.raw]
	if e == nil {
		var err error
		if e, err = j.cache.findEncoded(p, []byte(d.raw)); err != nil {
			return err
		}
	}
	key, rows := j.cell(e).key, j.cell(e).value
	if rows == nil {
		return nil
	}
	mine := s.mine(rows)
	kept := (*mine)[:0:0]
	for _, r := range *mine {
		if r.joined || r.timestamp != d.timestamp {
			kept = append(kept, r)
			continue
		}
		j.out = Record[K, R]{Key: key, Value: s.only(r.value), Timestamp: r.timestamp}
		if err := j.next.send(&j.out); err != nil {
			return err
		}
		rows.size -= r.size()
	}
	if len(kept) == len(*mine) {
		return nil
	}
	*mine = kept
	if len(rows.a)+len(rows.b) == 0 {
		j.cache.remove(e, d.timestamp)
	} else {
		j.cache.changed(e, true, d.timestamp)
	}
	return nil
}

func (j *streamJoiner[K, A, B, R]) flush() error {
	if err := j.punctuate(); err != nil {
		return err
	}
	for len(j.cache.pages) > 0 && j.cache.pages[0].start+j.bucket-1+j.span < j.cache.clock.time {
		start := j.cache.pages[0].start
		j.cache.dropFirst()
		maps.DeleteFunc(j.overflow, func(k fullKey, _ int64) bool { return k.start <= start-j.bucket })
	}
	if err := j.cache.flushEntries(nil); err != nil {
		return err
	}
	return inOrder(j.cache.clock.flush, j.cache.expire)
}

// relieve makes room in a full cache. It flushes early and evicts entries, the oldest ones first.
func (j *streamJoiner[K, A, B, R]) relieve() error {
	if err := j.cache.flushEntries(nil); err != nil {
		return err
	}
	j.cache.evict(j.cache.pages...)
	return nil
}
