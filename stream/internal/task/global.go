package task

import (
	"bytes"
	"context"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
)

// Global is a global table, which has the latest value of each key of a topic. One goroutine at a time can use it, but
// the result of Reader is safe for concurrent use.
type Global struct {
	engine state.Engine
	batch  state.Batch
	anew   bool // batch collects the records of the new table
}

// NewGlobal returns the empty table of a topic.
func NewGlobal(ctx context.Context, backend state.Backend, topic string) (*Global, error) {
	engine, err := backend.Open(ctx, "global-"+topic, state.Spec{Name: "global", InMemory: true, NoChangelog: true})
	if err != nil {
		return nil, err
	}
	return &Global{engine: engine}, nil
}

// Apply applies records of a partition in order. A nil value deletes the key. Records without a key are ignored. Apply
// copies the records.
func (g *Global) Apply(records []plan.Record) error {
	if !g.anew {
		g.batch.Reset()
	}
	for i := range records {
		switch r := &records[i]; {
		case r.Key == nil:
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

// BeginAnew starts a new table for a topic that was deleted and created again. Readers see the old table until Replace.
func (g *Global) BeginAnew() {
	g.batch.Reset()
	g.anew = true
}

// Replace replaces the old table with the one since BeginAnew. It does nothing without BeginAnew.
func (g *Global) Replace() error {
	if !g.anew {
		return nil
	}
	var b state.Batch
	err := g.engine.Scan(nil, nil, true, func(last, _ []byte) bool {
		b.DeleteBefore(append(bytes.Clone(last), 0))
		return false
	})
	if err != nil {
		return err
	}
	for i := range g.batch.Len() {
		if op, key, value := g.batch.Entry(i); op == state.OpPut {
			b.Put(key, value)
		} else {
			b.Delete(key)
		}
	}
	g.anew, g.batch = false, state.Batch{}
	return g.engine.Apply(&b)
}

// Reader returns a reader of the current table. It is safe for concurrent use.
func (g *Global) Reader() state.Reader { return g.engine }

// Bytes returns the size of all keys and values.
func (g *Global) Bytes() int64 { return g.engine.Size() }

// Close deletes the table.
func (g *Global) Close() error { return g.engine.Close() }
