package run

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/statekey"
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
type distinct[K, V any] struct {
	windowCache[K, int64]
	in     *input[K, V]
	next   *outlet[K, V]
	within int64
	// stamp is the value of lastStampKey, or 0 if this run has not written it.
	stamp int64
	raw   []byte
}

// lastStampKey is the key of a row with the stamp of the last commit that has added keys. It is
// written before these keys.
var lastStampKey = statekey.WindowKey(nil, markStart-1, nil)

// Distinct passes on a record, and drops others with its key for within milliseconds of event time.
func Distinct[K, V any](spec Input[K, V], within int64) Compile {
	return func(i *Instance, n *graph.Node) any {
		d := &distinct[K, V]{
			windowCache: newWindowCache[K](i, n, serde.Int64, 2*within, within), in: spec.at(i, n), next: next[K, V](i, n), within: within,
		}
		i.stateful = append(i.stateful, d)
		return sink[K, V](d.process)
	}
}

func (d *distinct[K, V]) process(r *Record[K, V]) (err error) {
	d.clock.observe(r.Timestamp)
	if d.in.noKey(r) || d.in.noValue(r) {
		return d.next.send(r)
	}
	if d.raw, err = d.in.Key.Append(d.raw[:0], r.Key); err != nil {
		return d.in.handle(fmt.Errorf("key: %w", err), r)
	}
	if d.full() {
		if err := d.flushEntries(nil); err != nil {
			return err
		}
		d.evict(d.pages...)
	}
	switch seen, err := d.seen(r.Key); {
	case err != nil:
		return err
	case seen:
		return d.in.drop(plan.DropDuplicate)
	}
	if err := d.remember(r.Key); err != nil {
		return err
	}
	return d.next.send(r)
}

// seen reports whether the current key has passed within the time range.
func (d *distinct[K, V]) seen(key K) (bool, error) {
	for j := len(d.pages) - 1; j >= 0 && d.recent(d.pages[j]); j-- {
		p := d.pages[j]
		if p.complete && p.entries[string(d.raw)] == nil {
			continue
		}
		e, err := d.find(p, d.raw, key)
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
func (d *distinct[K, V]) recent(p *page[K, int64]) bool { return d.clock.time-p.start < d.retention }

// remember adds the current key to the last window.
func (d *distinct[K, V]) remember(key K) error {
	now := d.clock.time
	if stamp := d.i.stamp(); stamp != d.stamp {
		d.stamp = stamp
		if err := d.store.Put(lastStampKey, binary.BigEndian.AppendUint64(nil, uint64(stamp)), now); err != nil {
			return d.broken(err)
		}
	}
	e, err := d.find(d.pageAt(now-now%d.within), d.raw, key)
	if err != nil {
		return err
	}
	d.set(e, d.stamp, now)
	return nil
}

func (d *distinct[K, V]) open() error {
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
func (d *distinct[K, V]) forgetUncommitted() error {
	var keys [][]byte
	err := eachRow(d.i, d.operator, d.store, nil, lastStampKey, func(key, row []byte) error {
		stamp, _, err := d.decode(row)
		if err == nil && !d.i.committed(stamp) {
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

func (d *distinct[K, V]) punctuate() error { return nil }

func (d *distinct[K, V]) flush() error {
	for len(d.pages) > 0 && !d.recent(d.pages[0]) {
		d.dropFirst()
	}
	if err := d.flushEntries(nil); err != nil {
		return err
	}
	return inOrder(d.clock.flush, d.expire)
}
