package window

import (
	"encoding/binary"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// distinct drops records whose key was seen recently. Its store uses tumbling windows as long as the deduplication
// interval, so a recent key is always in one of the last two windows, and older keys expire without a scan. A row
// holds the partition time at which its key was last admitted, and the app's generation at that time, unless it was 0.
type distinct struct {
	stores.WindowCache
	// spare is a placeholder cell for cache lookups. It is empty because the operator needs only the encoded key, which
	// is in the entry.
	spare  stores.Cell[struct{}, []byte]
	within int64
	// instance and node locate the operator. generation is the value of new rows.
	instance   *run.Instance
	node       int
	generation []byte
}

// Distinct forwards a record, and then drops records with the same key for a period of event time. within is the
// length of that period in milliseconds.
//
//go:noinline
func Distinct[K, V any](spec run.Input[K, V], within int64) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[K, V](i, n)
		in := run.NewInlet(i, n, run.Erase(spec))
		clock, admit := newDistinct(i, n, within)
		var raw []byte
		return run.Sink[K, V](func(r *run.Record[K, V]) (err error) {
			if onlyPassesThrough := i.HasPassed(n.ID) || i.Resender.IsTrying(); onlyPassesThrough {
				return next.Send(r)
			}
			clock.Observe(max(0, i.Stamp.Time))
			if in.NoKey(r) || in.NoValue(r) {
				return next.Send(r)
			}
			if raw, err = spec.Key.Append(raw[:0], r.Key); err != nil {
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

// newDistinct creates the operator, and returns its clock and its admit method. Returning the struct itself would
// make every user program instantiate the generic cell type.
func newDistinct(i *run.Instance, n *graph.Node, within int64) (*stores.EventClock, func(raw []byte) (bool, error)) {
	d := &distinct{WindowCache: stores.NewWindowCache(i, n, stores.NewCellType[struct{}](nil, serde.Bytes), 2*within, within), within: within}
	d.instance = i
	d.node = n.ID
	if generation := i.Generation(); generation > 0 {
		d.generation = binary.AppendVarint(nil, generation)
	}
	i.Register(d)
	return &d.Clock, d.admit
}

// admit reports whether a record with this key should be forwarded. If so, it remembers the key.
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

// seen reports whether the key was admitted within the deduplication interval.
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
			return d.Clock.Time-e.Timestamp < d.within && !d.isUndone(e), nil
		}
	}
	return false, nil
}

// isUndone reports whether a key was admitted by a version whose records a rollback is now repeating for some stores. The row
// then stands for the current record itself, which is no duplicate of its own.
func (d *distinct) isUndone(e *stores.Entry) bool {
	generation, _ := binary.Varint(cellOf(e).Value) // an empty value is generation 0
	return d.instance.IsUndone(d.node, generation)
}

// recent reports whether a page belongs to one of the last two windows.
func (d *distinct) recent(p *stores.Page) bool { return d.Clock.Time-p.Start < d.Retention }

// remember adds a key to the last window.
func (d *distinct) remember(raw []byte) error {
	now := d.Clock.Time
	e, err := d.Find(d.PageAt(now-now%d.within), raw, &d.spare)
	if err != nil {
		return err
	}
	cellOf(e).Value = d.generation
	d.Changed(e, true, now)
	return nil
}

func cellOf(e *stores.Entry) *stores.Cell[struct{}, []byte] {
	return e.Cell.(*stores.Cell[struct{}, []byte])
}

func (d *distinct) Open() error {
	if err := d.OpenClock(); err != nil {
		return err
	}
	if now := d.Clock.Time; now >= 0 {
		for start := max(0, now-now%d.within-d.within); start <= now; start += d.within {
			d.PageAt(start).Complete = mutant.Is(mutant.DistinctForgetsAtStart) && start+d.within <= now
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
