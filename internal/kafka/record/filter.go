package record

import (
	"encoding/binary"
	"fmt"
)

// DeleteHorizon returns the time in milliseconds after which compaction may remove the tombstones or
// the transaction marker of the batch (KIP-534). It returns false if none is set.
func (b Batch) DeleteHorizon() (ms int64, ok bool) {
	if !b.HasDeleteHorizon() {
		return 0, false
	}
	return b.BaseTimestamp(), true
}

// Filter appends a copy of the batch to dst, containing only the records for which keep returns true. It preserves
// the offsets, producer, sequence, codec and flags, so even an empty result still carries the producer's last
// sequence number. If horizon isn't negative, it becomes the delete horizon. limit bounds the decompressed size.
func (b Batch) Filter(dst []byte, limit int, horizon int64, keep func(index int) bool) ([]byte, error) {
	return b.filter(dst, limit, horizon, b.BaseOffset(), keep)
}

// From returns a copy of the batch that begins at an offset within it, as if the producer had sent the earlier records
// separately.
func (b Batch) From(offset int64) (Batch, error) {
	out, err := b.filter(nil, MaxRecordsBytes, -1, offset, func(int) bool { return true })
	if err != nil {
		return nil, err
	}
	dropped := int32(offset - b.BaseOffset())
	binary.BigEndian.PutUint32(out[lastOffsetDeltaAt:], uint32(b.LastOffsetDelta()-dropped))
	if sequence := b.BaseSequence(); sequence >= 0 {
		out.SetBaseSequence(AddSequence(sequence, dropped))
	}
	out.SetBaseOffset(offset)
	out.SetCRC()
	return out, nil
}

// filter is like Filter, but also drops the records below the offset first, and encodes the others relative to it.
func (b Batch) filter(dst []byte, limit int, horizon, first int64, keep func(index int) bool) (Batch, error) {
	start := len(dst)
	dst = append(dst, b[:HeaderSize]...)
	base := b.BaseTimestamp()
	if horizon >= 0 {
		base = horizon
	}
	build := NewBuilder(b.Codec())
	// A delete horizon is stored in the base timestamp field, so re-encode the records' timestamps relative to the new
	// base.
	build.baseTimestamp = base
	build.fixedBase = true
	it := NewIterator(b, limit)
	defer it.Close()
	for i := 0; it.Next(); i++ {
		if !keep(i) {
			continue
		}
		if r := it.Record(); r.Offset >= first {
			build.AppendAt(int32(r.Offset-first), r.Timestamp, r.Key, r.Value, r.Headers)
		}
	}
	err := it.Err()
	codec := CodecNone // a batch without records is uncompressed
	if err == nil && build.count > 0 {
		codec = b.Codec()
		dst, err = Compress(dst, codec, build.records)
	}
	if err != nil {
		return dst[:start], fmt.Errorf("record: filter batch at offset %d: %w", b.BaseOffset(), err)
	}
	out := Batch(dst[start:])
	if build.count > 0 && !b.IsLogAppendTime() {
		binary.BigEndian.PutUint64(out[maxTimestampAt:], uint64(build.maxTimestamp))
	}
	if horizon >= 0 {
		out[attributesAt+1] |= deleteHorizonFlag
		binary.BigEndian.PutUint64(out[baseTimestampAt:], uint64(horizon))
	}
	out.finish(codec, build.count)
	return dst, nil
}
