package window

import (
	"bytes"
	"encoding/binary"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// distinct drops records whose key has passed recently. Its store has tumbling windows as long as
// the time range, so a recent key is in one of the last two, and older keys expire without a scan.
// The timestamp of a row is the partition time at which the key passed.
//
// Without transactions, a crash during a commit can leave a key in the changelog although its record
// was never written to the output. The record would then be dropped as its own duplicate. Therefore
// the value of a row is the id of its commit, see [run.Instance.Commit].
type distinct struct {
	run.WindowCache
	// spare passes the empty key to the cache, and takes commits that are not cached.
	spare  commitCell
	within int64
	// commit is the value of lastCommitKey, or 0 if this run has not written it.
	commit int64
}

// commitCell has the commit of a key. The operator needs only the bytes of the key, which its entry has.
type commitCell = run.Cell[struct{}, int64]

// lastCommitKey is the key of a row with the id of the last commit that has added keys. It is
// written before these keys.
var lastCommitKey = statekey.WindowKey(nil, run.MarkStart-1, nil)

// Distinct passes on a record, and drops others with its key for within milliseconds of event time.
//
//go:noinline
func Distinct[K, V any](spec run.Input[K, V], within int64) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next, in := run.Next[K, V](i, n), run.NewInlet(i, n, spec)
		clock, admit := newDistinct(i, n, within)
		var raw []byte
		return run.Sink[K, V](func(r *run.Record[K, V]) (err error) {
			clock.Observe(max(0, i.Stamp.Time))
			if in.NoKey(r) || in.NoValue(r) {
				return next.Send(r)
			}
			if raw, err = in.Key.Append(raw[:0], r.Key); err != nil {
				return in.Handle(run.Wrap("key", err), r)
			}
			switch first, err := admit(raw); {
			case err != nil:
				return err
			case !first:
				return in.Drop(plan.DropDuplicate)
			}
			return next.Send(r)
		})
	}
}

// newDistinct returns the clock and [distinct.admit]. If it returned the type, each program would compile its cell.
func newDistinct(i *run.Instance, n *graph.Node, within int64) (*run.EventClock, func(raw []byte) (bool, error)) {
	d := &distinct{WindowCache: run.NewWindowCache(i, n, run.NewCellType[struct{}](nil, serde.Int64), 2*within, within), within: within}
	i.Stateful = append(i.Stateful, d)
	return &d.Clock, d.admit
}

// admit reports whether a record with this key passes, and then remembers the key.
func (d *distinct) admit(raw []byte) (bool, error) {
	if d.Full() {
		if err := d.FlushEntries(nil); err != nil {
			return false, err
		}
		d.Evict(d.Pages...)
	}
	if seen, err := d.seen(raw); seen || err != nil {
		return false, err
	}
	return true, d.remember(raw)
}

// seen reports whether a key has passed within the time range.
func (d *distinct) seen(raw []byte) (bool, error) {
	for j := len(d.Pages) - 1; j >= 0 && d.recent(d.Pages[j]); j-- {
		p := d.Pages[j]
		if p.Complete && p.Entries[string(raw)] == nil {
			continue
		}
		e, err := d.Find(p, raw, &d.spare)
		if err != nil {
			return false, err
		}
		if e.Present {
			return d.Clock.Time-e.Timestamp < d.within, nil
		}
	}
	return false, nil
}

// recent reports whether a page belongs to one of the last two windows.
func (d *distinct) recent(p *run.Page) bool { return d.Clock.Time-p.Start < d.Retention }

// remember adds a key to the last window.
func (d *distinct) remember(raw []byte) error {
	now := d.Clock.Time
	if commit := d.I.Commit(); commit != d.commit {
		d.commit = commit
		if err := d.Store.Put(lastCommitKey, binary.BigEndian.AppendUint64(nil, uint64(commit)), d.Clock.Settled()); err != nil {
			return d.Broken(err)
		}
	}
	e, err := d.Find(d.PageAt(now-now%d.within), raw, &d.spare)
	if err != nil {
		return err
	}
	e.Cell.(*commitCell).Value = d.commit
	d.Changed(e, true, now)
	return nil
}

func (d *distinct) Open() error {
	if err := d.OpenClock(); err != nil {
		return err
	}
	if now := d.Clock.Time; now >= 0 {
		for start := max(0, now-now%d.within-d.within); start <= now; start += d.within {
			d.PageAt(start).Complete = false
		}
	}
	row, found, err := d.Store.Get(nil, lastCommitKey)
	if err != nil || !found {
		return d.Broken(err)
	}
	if commit, err := serde.Int64.Decode(row); err != nil || d.I.Committed(commit) {
		return d.Broken(err)
	}
	return d.forgetUncommitted()
}

// forgetUncommitted deletes the keys of a commit that was not completed.
func (d *distinct) forgetUncommitted() error {
	var keys [][]byte
	err := run.EachRow(d.I, d.Operator, d.Store, nil, lastCommitKey, func(key, row []byte) error {
		_, err := d.Decode(&d.spare, row)
		if err == nil && !d.I.Committed(d.spare.Value) {
			keys = append(keys, bytes.Clone(key))
		}
		return d.Broken(err)
	})
	if err != nil {
		return err
	}
	for _, key := range keys {
		if err := d.Store.Delete(key, max(0, d.Clock.Time)); err != nil {
			return d.Broken(err)
		}
	}
	return nil
}

func (d *distinct) Punctuate() error { return nil }

func (d *distinct) Flush() error {
	for len(d.Pages) > 0 && !d.recent(d.Pages[0]) {
		d.DropFirst()
	}
	if err := d.FlushEntries(nil); err != nil {
		return err
	}
	return run.InOrder(d.Clock.Flush, d.Expire)
}
