package task

import (
	"encoding/binary"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/varint"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// A spilled block is a sequence of entries, each made of varints and length-prefixed bytes. The codec is written by hand
// because it runs for every record of a backlog. It has no version, because only the process that wrote a block reads it.

type blockEncoder struct{ data []byte }

// encode returns a block, which is valid until the next call.
func (w *blockEncoder) encode(entries []*entry) []byte {
	w.data = w.data[:0]
	for _, e := range entries {
		w.entry(e)
	}
	return w.data
}

func (w *blockEncoder) entry(e *entry) {
	turn := &e.key.Turn
	w.number(turn.Time)
	w.number(int64(turn.Rank))
	w.number(int64(turn.Partition))
	w.number(turn.Offset)
	w.bytes([]byte(turn.Path))
	w.number(e.key.Offset)

	w.number(e.oldest.offset - e.key.Offset)
	w.number(e.oldest.time - turn.Time)
	w.number(e.oldest.before.Time)
	w.number(e.oldest.before.Jump)
	w.number(e.oldest.before.Promise)
	w.number(e.oldest.before.Disorder)
	w.number(varint.Bool(e.oldest.before.Behind))

	r := &e.record[0]
	w.number(r.Timestamp - turn.Time)
	w.bytes(r.Key)
	w.bytes(r.Value)
	w.number(int64(len(r.Headers)))
	for _, h := range r.Headers {
		w.bytes([]byte(h.Key))
		w.bytes(h.Value)
	}

	w.number(int64(e.origin))
	w.number(varint.Bool(e.isBlock))
	if e.isBlock {
		w.number(e.blockID)
	}
}

func (w *blockEncoder) number(n int64) { w.data = binary.AppendVarint(w.data, n) }

func (w *blockEncoder) bytes(b []byte) { w.data = varint.AppendField(w.data, b) }

// decodeBlock calls add for each entry of a block. The entries don't share memory with data.
func decodeBlock(data []byte, add func(*entry)) error {
	d := blockDecoder{Reader: varint.Reader{Rest: data}}
	for d.More() {
		e := d.entry()
		if d.Failed {
			return fmt.Errorf("%w: a block ends in the middle of a record", state.ErrDamaged)
		}
		add(e)
	}
	return nil
}

type blockDecoder struct {
	varint.Reader
	headers []plan.Header // reused
}

func (d *blockDecoder) entry() *entry {
	var key checkpoint.SortKey
	key.Turn.Time = d.Int()
	key.Turn.Rank = int32(d.Int())
	key.Turn.Partition = int32(d.Int())
	key.Turn.Offset = d.Int()
	key.Turn.Path = string(d.Field())
	key.Offset = d.Int()

	var oldest restartPoint
	oldest.offset = key.Offset + d.Int()
	oldest.time = key.Turn.Time + d.Int()
	oldest.before.Time = d.Int()
	oldest.before.Jump = d.Int()
	oldest.before.Promise = d.Int()
	oldest.before.Disorder = d.Int()
	oldest.before.Behind = d.Int() != 0

	r := plan.Record{Offset: key.Offset}
	r.Timestamp = key.Turn.Time + d.Int()
	r.Key = d.Field()
	r.Value = d.Field()
	d.headers = d.headers[:0]
	for range d.Count() {
		d.headers = append(d.headers, plan.Header{Key: string(d.Field()), Value: d.Field()})
		r.Headers = d.headers
	}

	e := newEntry(&r, key, plan.Origin(d.Int()), oldest)
	e.isBlock = d.Int() != 0
	if e.isBlock {
		e.blockID = d.Int()
	}
	return e
}
