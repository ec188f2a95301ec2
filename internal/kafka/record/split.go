package record

import "slices"

// Size returns the number of decompressed bytes that the iterator has not read yet.
func (it *Iterator) Size() int { return len(it.rest) }

// Shrink moves the unread records to a right-sized buffer, since a pooled buffer can be much larger.
func (it *Iterator) Shrink() {
	if it.buffer != nil {
		own := slices.Clone(it.rest)
		putBuffer(it.buffer)
		it.buffer = &own
		it.rest = own
	}
}

// Split recompresses b's records into smaller batches, skipping offsets below from. The iterator must have been
// opened on b. Each piece holds up to size bytes of records, or a single larger record. It inherits b's header,
// except for the count and codec.
//
// Once the pieces add up to keep bytes, Split stops and returns all as false. If any part of b is invalid, it returns
// no pieces.
func (it *Iterator) Split(b Batch, from int64, size, keep int) (pieces []Batch, all bool, err error) {
	codec := CodecSnappy // fastest, but use zstd if snappy would make the pieces much larger than b
	if b.Codec() == CodecZstd || b.Codec() == CodecGzip {
		codec = CodecZstd
	}
	var (
		records, scratch []byte // buffers for building the next piece
		count            int32
	)
	cut := func() {
		if scratch, err = Compress(scratch[:0], codec, records); err == nil {
			pieces = append(pieces, newPiece(b, codec, count, scratch))
		}
		keep -= len(scratch)
		count = 0
	}
	for unread := it.rest; err == nil && it.Next(); unread = it.rest {
		if it.record.Offset < from {
			continue
		}
		n := len(unread) - len(it.rest)
		if count > 0 && len(records)+n > size {
			cut()
			if keep <= 0 && err == nil {
				if err := it.Check(); err != nil {
					return nil, false, err
				}
				return pieces, false, nil
			}
		}
		count++
		if count == 1 {
			records = unread[:0]
		}
		records = records[:len(records)+n]
	}
	if it.err != nil {
		return nil, false, it.err
	}
	if count > 0 && err == nil {
		cut()
	}
	if err != nil {
		return nil, false, err
	}
	return pieces, true, nil
}

// newPiece builds a batch from compressed records and another batch's header.
func newPiece(of Batch, codec Codec, count int32, compressed []byte) Batch {
	b := slices.Concat(of[:HeaderSize], compressed)
	b.finish(codec, count)
	return b
}
