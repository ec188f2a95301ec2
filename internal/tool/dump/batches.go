package dump

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

// maxBatch limits the size of a batch, and of its records after decompression, in bytes.
const maxBatch = record.MaxRecordsBytes

// syncPointSize is the size of the sync point at the end of an active segment file.
const syncPointSize = 40

// batches prints the record batches of a file.
type batches struct {
	*printer
	reader      io.ReaderAt
	size        int64
	headersOnly bool
	decode      decoder // nil for ordinary topics
	buffer      []byte
}

func (d *batches) run() error {
	position, next := int64(0), int64(-1)
	for position < d.size && d.err == nil {
		var prefix [record.HeaderSize]byte
		n, err := d.reader.ReadAt(prefix[:min(int64(len(prefix)), d.size-position)], position)
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read at %d: %w", position, err)
		}
		if allZero(prefix[:n]) {
			return d.tail(position)
		}
		batch, err := d.read(prefix[:n], position)
		if err != nil {
			return err
		}
		if batch.BaseOffset() < next {
			return fmt.Errorf("%w: at position %d: offset %d comes after offset %d", ErrDamaged, position, batch.BaseOffset(), next-1)
		}
		if err := d.batch(batch, position); err != nil {
			return fmt.Errorf("%w: at position %d: %w", ErrDamaged, position, err)
		}
		position += int64(len(batch))
		next = batch.NextOffset()
	}
	return nil
}

// read returns the batch at position. prefix contains its first bytes.
func (d *batches) read(prefix []byte, position int64) (record.Batch, error) {
	if len(prefix) < record.HeaderSize {
		return nil, fmt.Errorf("%w: at position %d: %d bytes are left, but a batch has at least %d", ErrDamaged, position, len(prefix), record.HeaderSize)
	}
	size := record.SizeOf(prefix)
	if size < record.HeaderSize || size > maxBatch || size > d.size-position {
		return nil, fmt.Errorf("%w: at position %d: invalid batch size %d: %d bytes are left", ErrDamaged, position, size, d.size-position)
	}
	d.buffer = slices.Grow(d.buffer[:0], int(size))[:size]
	if _, err := d.reader.ReadAt(d.buffer, position); err != nil {
		return nil, fmt.Errorf("read %d bytes at %d: %w", size, position, err)
	}
	batch, _, err := record.Parse(d.buffer)
	if err != nil {
		return nil, fmt.Errorf("%w: at position %d: %w", ErrDamaged, position, err)
	}
	return batch, nil
}

// tail prints what follows the last batch: preallocated space, and the sync point.
func (d *batches) tail(position int64) error {
	d.print(0, "preallocated", field{"position", position}, field{"size", d.size - position})
	if d.size-position < syncPointSize {
		return nil
	}
	point := make([]byte, syncPointSize)
	if _, err := d.reader.ReadAt(point, d.size-syncPointSize); err != nil {
		return fmt.Errorf("read at %d: %w", d.size-syncPointSize, err)
	}
	if string(point[:8]) == "LEATMARK" {
		d.print(0, "synced", field{"position", int64(binary.BigEndian.Uint64(point[16:]))}, field{"offset", int64(binary.BigEndian.Uint64(point[24:]))})
	}
	return nil
}

func (d *batches) batch(b record.Batch, position int64) error {
	fields := []field{
		{"offset", b.BaseOffset()}, {"last offset", b.LastOffset()}, {"count", b.Count()}, {"position", position}, {"size", len(b)},
		{"leader epoch", b.LeaderEpoch()}, {"codec", word(b.Codec().String())}, {"max timestamp", timestamp(b.MaxTimestamp())},
	}
	if b.IsLogAppendTime() {
		fields = append(fields, field{"timestamp type", word("LogAppendTime")})
	}
	if b.HasDeleteHorizon() {
		fields = append(fields, field{"delete horizon", timestamp(b.BaseTimestamp())})
	}
	if b.ProducerID() >= 0 {
		fields = append(fields, field{"producer id", b.ProducerID()}, field{"producer epoch", b.ProducerEpoch()}, field{"sequence", b.BaseSequence()})
	}
	if b.IsTransactional() {
		fields = append(fields, field{"transactional", true})
	}
	if b.IsControl() {
		fields = append(fields, field{"control", true})
	}
	invalid := b.Validate()
	if invalid != nil {
		fields = append(fields, field{"invalid", invalid.Error()})
	}
	d.print(0, "batch", fields...)
	if invalid != nil || d.headersOnly {
		return invalid
	}
	it := record.NewIterator(b, maxBatch)
	defer it.Close()
	for it.Next() {
		d.record(b, it.Record())
	}
	return it.Err()
}

func (d *batches) record(b record.Batch, r *record.Record) {
	fields := []field{{"offset", r.Offset}, {"timestamp", timestamp(r.Timestamp)}}
	kind, content := "record", []field{{"key", r.Key}, {"value", r.Value}}
	if b.IsControl() {
		kind, content = "control", control(r)
	} else if d.decode != nil {
		if decoded, err := d.decode(r); err != nil {
			fields = append(fields, field{"undecoded", err.Error()})
		} else {
			kind, content = "state", decoded
		}
	}
	fields = append(fields, content...)
	if len(r.Headers) > 0 {
		fields = append(fields, d.headers(r.Headers))
	}
	d.print(1, kind, fields...)
}

func (d *batches) headers(headers []record.Header) field {
	if d.json {
		list := make([]map[string]any, len(headers))
		for i, h := range headers {
			list[i] = map[string]any{"key": h.Key, "value": jsonValue(h.Value)}
		}
		return field{"headers", list}
	}
	var pairs []string
	for _, h := range headers {
		pairs = append(pairs, text(h.Key)+"="+text(h.Value))
	}
	return field{"headers", word(strings.Join(pairs, ","))}
}

// control decodes a control record's type and coordinator epoch.
func control(r *record.Record) []field {
	if len(r.Key) < 4 {
		return []field{{"key", r.Key}, {"value", r.Value}}
	}
	kind := int16(binary.BigEndian.Uint16(r.Key[2:]))
	names := map[int16]word{0: "abort", 1: "commit", 2: "leader-change", 3: "snapshot-header", 4: "snapshot-footer", 5: "kraft-version",
		6: "kraft-voters", 100: "voter-change", 101: "voters"}
	name, ok := names[kind]
	if !ok {
		name = word(fmt.Sprintf("type-%d", kind))
	}
	fields := []field{{"kind", name}}
	if kind <= 1 {
		var marker kmsg.EndTxnMarker
		if err := marker.ReadFrom(r.Value); err == nil {
			fields = append(fields, field{"coordinator epoch", marker.CoordinatorEpoch})
		}
	}
	return fields
}

func allZero(b []byte) bool {
	return !slices.ContainsFunc(b, func(c byte) bool { return c != 0 })
}
