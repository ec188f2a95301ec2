package run

import (
	"bytes"
	"encoding/binary"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/serde"
)

// distinct drops records whose key has passed recently. Its store has tumbling windows as long as
// the time range, so a recent key is in one of the last two, and older keys expire without a scan.
// The timestamp of a row is the event time of the operator at which the key passed.
//
// Without transactions, a crash during a commit can leave a key in the changelog although its record
// was never written to the output. The record would then be dropped as its own duplicate. Therefore
// the value of a row is the stamp of its commit, see [Instance.stamp].
type distinct struct {
	windowCache
	// spare passes the empty key to the cache, and takes stamps that are not cached.
	spare  stampCell
	within int64
	// stamp is the value of lastStampKey, or 0 if this run has not written it.
	stamp int64
}

// stampCell has the stamp of a key. The operator needs only the bytes of the key, which its entry has.
type stampCell = cell[struct{}, int64]

// lastStampKey is the key of a row with the stamp of the last commit that has added keys. It is
// written before these keys.
var lastStampKey = statekey.WindowKey(nil, markStart-1, nil)

// Distinct passes on a record, and drops others with its key for within milliseconds of event time.
//
//go:noinline
func Distinct[K, V any](spec Input[K, V], within int64) Compile {
	return func(i *Instance, n *graph.Node) any {
		next, in := next[K, V](i, n), newInput(i, n, spec)
		clock, admit := newDistinct(i, n, within)
		var raw []byte
		return sink[K, V](func(r *Record[K, V]) (err error) {
			clock.observe(r.Timestamp)
			if in.noKey(r) || in.noValue(r) {
				return next.send(r)
			}
			if raw, err = in.Key.Append(raw[:0], r.Key); err != nil {
				return in.handle(wrap("key", err), r)
			}
			switch first, err := admit(raw); {
			case err != nil:
				return err
			case !first:
				return in.drop(plan.DropDuplicate)
			}
			return next.send(r)
		})
	}
}

// newDistinct returns the clock and [distinct.admit]. If it returned the type, each program would compile its cell.
func newDistinct(i *Instance, n *graph.Node, within int64) (*eventClock, func(raw []byte) (bool, error)) {
	d := &distinct{windowCache: newWindowCache(i, n, newCellType[struct{}](nil, serde.Int64), 2*within, within), within: within}
	i.stateful = append(i.stateful, d)
	return &d.clock, d.admit
}

// admit reports whether a record with this key passes, and then remembers the key.
func (d *distinct) admit(raw []byte) (bool, error) {
	if d.full() {
		if err := d.flushEntries(nil); err != nil {
			return false, err
		}
		d.evict(d.pages...)
	}
	if seen, err := d.seen(raw); seen || err != nil {
		return false, err
	}
	return true, d.remember(raw)
}

// seen reports whether a key has passed within the time range.
func (d *distinct) seen(raw []byte) (bool, error) {
	for j := len(d.pages) - 1; j >= 0 && d.recent(d.pages[j]); j-- {
		p := d.pages[j]
		if p.complete && p.entries[string(raw)] == nil {
			continue
		}
		e, err := d.find(p, raw, &d.spare)
		if err != nil {
			return false, err
		}
		if e.present {
			return d.clock.time-e.timestamp < d.within, nil
		}
	}
	return false, nil
}

// recent reports whether a page belongs to one of the last two windows.
func (d *distinct) recent(p *page) bool { return d.clock.time-p.start < d.retention }

// remember adds a key to the last window.
func (d *distinct) remember(raw []byte) error {
	now := d.clock.time
	if stamp := d.i.stamp(); stamp != d.stamp {
		d.stamp = stamp
		if err := d.store.Put(lastStampKey, binary.BigEndian.AppendUint64(nil, uint64(stamp)), now); err != nil {
			return d.broken(err)
		}
	}
	e, err := d.find(d.pageAt(now-now%d.within), raw, &d.spare)
	if err != nil {
		return err
	}
	e.cell.(*stampCell).value = d.stamp
	d.changed(e, true, now)
	return nil
}

func (d *distinct) open() error {
	if err := d.clock.open(); err != nil {
		return err
	}
	if now := d.clock.time; now >= 0 {
		for start := max(0, now-now%d.within-d.within); start <= now; start += d.within {
			d.pageAt(start).complete = false
		}
	}
	row, found, err := d.store.Get(nil, lastStampKey)
	if err != nil || !found {
		return d.broken(err)
	}
	if stamp, err := serde.Int64.Decode(row); err != nil || d.i.committed(stamp) {
		return d.broken(err)
	}
	return d.forgetUncommitted()
}

// forgetUncommitted deletes the keys of a commit that was not completed.
func (d *distinct) forgetUncommitted() error {
	var keys [][]byte
	err := eachRow(d.i, d.operator, d.store, nil, lastStampKey, func(key, row []byte) error {
		_, err := d.decode(&d.spare, row)
		if err == nil && !d.i.committed(d.spare.value) {
			keys = append(keys, bytes.Clone(key))
		}
		return d.broken(err)
	})
	if err != nil {
		return err
	}
	for _, key := range keys {
		if err := d.store.Delete(key, max(0, d.clock.time)); err != nil {
			return d.broken(err)
		}
	}
	return nil
}

func (d *distinct) punctuate() error { return nil }

func (d *distinct) flush() error {
	for len(d.pages) > 0 && !d.recent(d.pages[0]) {
		d.dropFirst()
	}
	if err := d.flushEntries(nil); err != nil {
		return err
	}
	return inOrder(d.clock.flush, d.expire)
}
