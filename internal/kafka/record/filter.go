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
		r := it.Record()
		build.AppendAt(int32(r.Offset-b.BaseOffset()), r.Timestamp, r.Key, r.Value, r.Headers)
	}
	if err := it.Err(); err != nil {
		return dst[:start], fmt.Errorf("record: filter batch at offset %d: %w", b.BaseOffset(), err)
	}
	if build.count > 0 {
		var err error
		if dst, err = Compress(dst, b.Codec(), build.records); err != nil {
			return dst[:start], fmt.Errorf("record: filter batch at offset %d: %w", b.BaseOffset(), err)
		}
	}
	out := Batch(dst[start:])
	binary.BigEndian.PutUint32(out[lengthAt:], uint32(len(out)-LengthPrefix))
	if build.count == 0 {
		// No records are left, so mark the batch as uncompressed.
		out[attributesAt+1] &^= codecMask
	} else if !b.IsLogAppendTime() {
		binary.BigEndian.PutUint64(out[maxTimestampAt:], uint64(build.maxTimestamp))
	}
	if horizon >= 0 {
		out[attributesAt+1] |= deleteHorizonFlag
		binary.BigEndian.PutUint64(out[baseTimestampAt:], uint64(horizon))
	}
	binary.BigEndian.PutUint32(out[countAt:], uint32(build.count))
	out.SetCRC()
	return dst, nil
}
