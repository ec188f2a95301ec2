package record

import (
	"fmt"
	"slices"
)

// Recompress appends a copy of the batch to dst, compressed with a different codec. It returns [ErrCorrupt] if the
// records don't match the header, and [ErrTooLarge] if they exceed limit bytes when decompressed. scratch is a
// reusable buffer.
func (b Batch) Recompress(dst []byte, codec Codec, limit int, scratch *[]byte) ([]byte, error) {
	plain, err := Decompress(append((*scratch)[:0], b[:HeaderSize]...), b.Codec(), b.Records(), limit)
	*scratch = plain
	if err != nil {
		return dst, fmt.Errorf("record: recompress: %w", err)
	}
	opened := Batch(plain)
	opened.setCodec(CodecNone)
	it := NewIterator(opened, limit)
	err = it.Check()
	it.Close()
	if err != nil {
		return dst, fmt.Errorf("record: recompress: %w", err)
	}
	start := len(dst)
	dst = append(dst, b[:HeaderSize]...)
	if dst, err = Compress(dst, codec, opened.Records()); err != nil {
		return dst[:start], fmt.Errorf("record: recompress: %w", err)
	}
	Batch(dst[start:]).finish(codec, b.Count())
	return dst, nil
}

func (b Batch) setCodec(codec Codec) {
	b[attributesAt+1] = b[attributesAt+1]&^codecMask | byte(codec)
}

// ParseCodec returns the codec with that name in Kafka's configuration.
func ParseCodec(name string) (Codec, bool) {
	if n := slices.Index(codecNames, name); n >= 0 {
		return Codec(n), true
	}
	return CodecNone, name == "uncompressed"
}
