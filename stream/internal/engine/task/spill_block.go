package task

import (
	"encoding/binary"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// A spilled block is a sequence of entries, each made of varints and length-prefixed bytes. The codec is written by hand
// because it runs for every record of a backlog. It has no version, because only the process that wrote a block reads it.

// nilLength is the length that stands for a nil key or value.
const nilLength = -1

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
	w.flag(e.oldest.before.Behind)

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
	w.flag(e.isBlock)
	if e.isBlock {
		w.number(e.blockID)
	}
}

func (w *blockEncoder) number(n int64) { w.data = binary.AppendVarint(w.data, n) }

func (w *blockEncoder) flag(set bool) {
	if set {
		w.number(1)
	} else {
		w.number(0)
	}
}

func (w *blockEncoder) bytes(b []byte) {
	if b == nil {
		w.number(nilLength)
		return
	}
	w.number(int64(len(b)))
	w.data = append(w.data, b...)
}

// decodeBlock calls add for each entry of a block. The entries don't share memory with data.
func decodeBlock(data []byte, add func(*entry)) error {
	d := blockDecoder{rest: data}
	for len(d.rest) > 0 {
		e := d.entry()
		if d.truncated {
			return fmt.Errorf("%w: a block ends in the middle of a record", state.ErrDamaged)
		}
		add(e)
	}
	return nil
}

type blockDecoder struct {
	rest      []byte
	truncated bool
	headers   []plan.Header // reused
}

func (d *blockDecoder) entry() *entry {
	var key checkpoint.SortKey
	key.Turn.Time = d.number()
	key.Turn.Rank = int32(d.number())
	key.Turn.Partition = int32(d.number())
	key.Turn.Offset = d.number()
	key.Turn.Path = string(d.bytes())
	key.Offset = d.number()

	var oldest restartPoint
	oldest.offset = key.Offset + d.number()
	oldest.time = key.Turn.Time + d.number()
	oldest.before.Time = d.number()
	oldest.before.Jump = d.number()
	oldest.before.Promise = d.number()
	oldest.before.Disorder = d.number()
	oldest.before.Behind = d.flag()

	r := plan.Record{Offset: key.Offset}
	r.Timestamp = key.Turn.Time + d.number()
	r.Key = d.bytes()
	r.Value = d.bytes()
	d.headers = d.headers[:0]
	for n := d.number(); n > 0 && !d.truncated; n-- {
		d.headers = append(d.headers, plan.Header{Key: string(d.bytes()), Value: d.bytes()})
		r.Headers = d.headers
	}

	e := newEntry(&r, key, plan.Origin(d.number()), oldest)
	e.isBlock = d.flag()
	if e.isBlock {
		e.blockID = d.number()
	}
	return e
}

func (d *blockDecoder) number() int64 {
	n, size := binary.Varint(d.rest)
	if size <= 0 {
		d.truncated = true
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *blockDecoder) flag() bool { return d.number() != 0 }

func (d *blockDecoder) bytes() []byte {
	n := d.number()
	if n == nilLength {
		return nil
	}
	if n < 0 || n > int64(len(d.rest)) {
		d.truncated = true
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}
