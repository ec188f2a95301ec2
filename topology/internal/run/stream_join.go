package run

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/statekey"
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
	windowCache[K, *joinRows[A, B]]
	spec StreamJoin[K, A, B, R]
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
	j := &streamJoiner[K, A, B, R]{
		windowCache: newWindowCache[K](i, n, joinRowsSerde[A, B]{spec.A, spec.B}, spec.span()+spec.Bucket(), spec.Bucket()), spec: *spec,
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
	j.clock.observe(r.Timestamp)
	switch {
	case s.noValue(r):
		return s.drop(plan.DropNullValue)
	case s.noKey(r) && s.only == nil:
		return s.drop(plan.DropNullKey)
	case s.noKey(r):
		j.out = Record[K, R]{nullKey: r.nullKey, Key: r.Key, Value: s.only(r.Value), Timestamp: r.Timestamp, Headers: r.Headers}
		return j.next.send(&j.out)
	case s.deadline(r.Timestamp, j.spec.Grace) < j.clock.time:
		return s.drop(plan.DropLate)
	}
	var err error
	if j.raw, err = j.spec.Key.Append(j.raw[:0], r.Key); err != nil {
		return s.handle(wrap("key", err), r)
	}
	encoded, err := s.Value.Append([]byte{}, r.Value)
	if err != nil {
		return s.handle(wrap("value", err), r)
	}
	joined, err := joinPartners(j, s, r)
	if err != nil {
		return err
	}
	record := joinRecord[X]{r.Timestamp, r.Value, encoded, joined}
	e, err := j.rowFor(r.Timestamp, r.Key, record.size())
	if err != nil {
		return err
	}
	rows := e.value
	if rows == nil {
		rows = &joinRows[A, B]{}
	}
	mine := s.mine(rows)
	*mine = insert(*mine, record)
	rows.size += record.size()
	j.set(e, rows, r.Timestamp)
	if !joined && s.only != nil {
		j.due.push(dueRecord{s.deadline(r.Timestamp, j.spec.Grace), r.Timestamp, s.second, e.page.start, e.raw})
	}
	if j.full() {
		return j.relieve()
	}
	return nil
}

// rowFor returns the row for a record of the current key: the first one of its bucket that is not full.
func (j *streamJoiner[K, A, B, R]) rowFor(timestamp int64, key K, size int) (*entry[K, *joinRows[A, B]], error) {
	first := max(0, timestamp) / j.bucket * j.bucket
	start := first
	if len(j.overflow) > 0 {
		start += j.overflow[fullKey{first, string(j.raw)}]
	}
	for {
		e, err := j.find(j.pageAt(start), j.raw, key)
		if err != nil || e.value == nil || e.value.size+size <= fullJoinRow || e.value.size == 0 || start+1 == first+j.bucket {
			return e, err
		}
		start++
		j.overflow[fullKey{first, e.raw}] = start - first
	}
}

// joinPartners emits the results of a record with its partners. It reports whether there are any.
func joinPartners[K, A, B, X, Y, R any](j *streamJoiner[K, A, B, R], s *joinSide[K, A, B, X, Y, R], r *Record[K, X]) (joined bool, err error) {
	from, to, now := max(0, r.Timestamp-s.before), r.Timestamp+s.after, j.clock.time
	first, _ := slices.BinarySearchFunc(j.pages, from/j.bucket*j.bucket, pageOrder[K, *joinRows[A, B]])
	for at := first; at < len(j.pages) && j.pages[at].start/j.bucket*j.bucket <= to; at++ {
		p := j.pages[at]
		e := p.entries[string(j.raw)]
		if e == nil && p.complete {
			continue
		}
		if e, err = j.find(p, j.raw, r.Key); err != nil {
			return false, err
		}
		if e.value == nil {
			continue
		}
		changed := false
		partners := between(s.theirs(e.value), from, to)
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
			j.set(e, e.value, r.Timestamp)
		}
	}
	return joined, nil
}

// open reads the mark, the buckets and the records that wait for a partner.
func (j *streamJoiner[K, A, B, R]) open() error {
	if err := j.clock.open(); err != nil {
		return err
	}
	return eachRow(j.i, j.operator, j.store, nil, j.clock.key, func(key, stored []byte) error {
		start, raw, _ := statekey.SplitWindowKey(key)
		if len(j.pages) == 0 || j.pages[len(j.pages)-1].start != start {
			j.pages = append(j.pages, newPage[K, *joinRows[A, B]](start, false))
		}
		if j.first.only == nil && j.second.only == nil {
			return nil
		}
		rows, _, err := j.decode(stored)
		if err == nil {
			await(j, &j.first, rows, start, string(raw))
			await(j, &j.second, rows, start, string(raw))
		}
		return j.broken(err)
	})
}

// await adds the records of a row that wait for a partner to due.
func await[K, A, B, X, Y, R any](j *streamJoiner[K, A, B, R], s *joinSide[K, A, B, X, Y, R], rows *joinRows[A, B], start int64, raw string) {
	if s.only == nil {
		return
	}
	for _, r := range *s.mine(rows) {
		// Records that were due at the last flush were emitted then, but a changelog may still have them.
		if deadline := s.deadline(r.timestamp, j.spec.Grace); !r.joined && deadline >= j.clock.time {
			j.due.push(dueRecord{deadline, r.timestamp, s.second, start, raw})
		}
	}
}

// punctuate emits the records that cannot find a partner any more.
func (j *streamJoiner[K, A, B, R]) punctuate() error {
	for now := j.clock.time; len(j.due) > 0 && j.due[0].deadline < now; {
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
	p := j.pageAt(d.start)
	e := p.entries[d.raw]
	if e == nil {
		key, err := j.spec.Key.Decode([]byte(d.raw))
		if err != nil {
			return j.broken(err)
		}
		if e, err = j.find(p, []byte(d.raw), key); err != nil {
			return err
		}
	}
	if e.value == nil {
		return nil
	}
	mine := s.mine(e.value)
	kept := (*mine)[:0:0]
	for _, r := range *mine {
		if r.joined || r.timestamp != d.timestamp {
			kept = append(kept, r)
			continue
		}
		j.out = Record[K, R]{Key: e.key, Value: s.only(r.value), Timestamp: r.timestamp}
		if err := j.next.send(&j.out); err != nil {
			return err
		}
		e.value.size -= r.size()
	}
	if len(kept) == len(*mine) {
		return nil
	}
	*mine = kept
	if len(e.value.a)+len(e.value.b) == 0 {
		j.remove(e, d.timestamp)
	} else {
		j.set(e, e.value, d.timestamp)
	}
	return nil
}

func (j *streamJoiner[K, A, B, R]) flush() error {
	if err := j.punctuate(); err != nil {
		return err
	}
	for len(j.pages) > 0 && j.pages[0].start+j.bucket-1+j.span < j.clock.time {
		start := j.pages[0].start
		j.dropFirst()
		maps.DeleteFunc(j.overflow, func(k fullKey, _ int64) bool { return k.start <= start-j.bucket })
	}
	if err := j.flushEntries(nil); err != nil {
		return err
	}
	return inOrder(j.clock.flush, j.expire)
}

// relieve makes room in a full cache. It flushes early and evicts entries, the oldest ones first.
func (j *streamJoiner[K, A, B, R]) relieve() error {
	if err := j.flushEntries(nil); err != nil {
		return err
	}
	j.evict(j.pages...)
	return nil
}
