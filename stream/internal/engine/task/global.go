package task

import (
	"bytes"
	"cmp"
	"context"
	"hash/fnv"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
)

// Global is a global table, which holds the latest value for every key in a topic. It isn't safe for concurrent use,
// but its Reader is.
type Global struct {
	engine state.Engine
	batch  state.Batch
	anew   bool // set while batch is collecting a replacement table
	// rows and deleted map each key's hash to the origin of its latest record.
	rows, deleted map[uint64]origin
}

// origin is where and when a record was written.
//
// When a topic gains partitions, keys move, but their old records stay in the previous partitions. Partitions are
// read in no particular order, so an old record can arrive last, and offsets can't be compared across partitions. So
// the later timestamp wins. On a tie the higher partition wins, because keys mostly move to new partitions.
type origin struct {
	timestamp int64
	partition int32
}

func (o origin) replaces(old origin) bool {
	return o.partition == old.partition || cmp.Or(cmp.Compare(o.timestamp, old.timestamp), cmp.Compare(o.partition, old.partition)) > 0
}

// NewGlobal returns the empty table of a topic.
func NewGlobal(ctx context.Context, backend state.Backend, topic string) (*Global, error) {
	engine, err := backend.Open(ctx, "global-"+topic, state.Spec{Name: "global", InMemory: true, NoChangelog: true})
	if err != nil {
		return nil, err
	}
	return &Global{engine: engine, rows: map[uint64]origin{}, deleted: map[uint64]origin{}}, nil
}

// Apply applies records of a partition in order. A nil value deletes the key. Records without a key are ignored. Apply
// copies the records.
func (g *Global) Apply(partition int32, records []plan.Record) error {
	if !g.anew {
		g.batch.Reset()
	}
	for i := range records {
		switch r := &records[i]; {
		case r.Key == nil || !g.isLatest(partition, r):
		case r.Value == nil:
			g.batch.Delete(r.Key)
		default:
			g.batch.Put(r.Key, r.Value)
		}
	}
	if g.batch.Len() == 0 || g.anew {
		return nil
	}
	return g.engine.Apply(&g.batch)
}

// isLatest reports whether a record is the latest one of its key so far, and remembers it if so.
func (g *Global) isLatest(partition int32, r *plan.Record) bool {
	hash := fnv.New64a()
	hash.Write(r.Key)
	key := hash.Sum64()
	now := origin{r.Timestamp, partition}
	old, known := g.rows[key]
	if !known {
		old, known = g.deleted[key]
	}
	if known && !now.replaces(old) {
		return false
	}
	to, from := g.rows, g.deleted
	if r.Value == nil {
		to, from = from, to
	}
	to[key] = now
	delete(from, key)
	return true
}

// CaughtUp signals that all partitions have been read to the end. The table can then forget deleted keys, which it
// tracks only so that an older record from another partition can't resurrect them.
func (g *Global) CaughtUp() {
	const remembered = 10_000 // keep some, in case a partition lags briefly
	if len(g.deleted) > remembered {
		g.deleted = map[uint64]origin{}
	}
}

// BeginAnew starts a new table for a topic that was deleted and created again. Readers see the old table until Replace.
func (g *Global) BeginAnew() error {
	g.batch.Reset()
	g.anew = true
	g.rows = map[uint64]origin{}
	g.deleted = map[uint64]origin{}
	// The batch begins by deleting the old rows, so that readers switch in one step.
	return g.engine.Scan(nil, nil, true, func(last, _ []byte) bool {
		g.batch.DeleteBefore(append(bytes.Clone(last), 0))
		return false
	})
}

// Replace switches readers to the table built since BeginAnew. It does nothing if BeginAnew wasn't called.
func (g *Global) Replace() error {
	if !g.anew {
		return nil
	}
	err := g.engine.Apply(&g.batch)
	g.anew = false
	g.batch = state.Batch{}
	return err
}

// Reader returns a reader of the current table. It is safe for concurrent use.
func (g *Global) Reader() state.Reader { return g.engine }

// Bytes returns the size of all keys and values.
func (g *Global) Bytes() int64 { return g.engine.Size() }

// Close deletes the table.
func (g *Global) Close() error { return g.engine.Close() }
