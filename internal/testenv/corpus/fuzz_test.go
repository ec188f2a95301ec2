package corpus_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/kafka/record"
)

// FuzzDecompressAsFranz compares our decoder with that of franz-go. If both read an input, their output is equal. franz-go reads
// whatever our broker accepts. We read whatever franz-go reads, except for input that breaks the format of its codec.
func FuzzDecompressAsFranz(f *testing.F) {
	for _, l := range logs(f) {
		for _, b := range l.batches {
			if b.Codec() != record.CodecNone && len(b) < 2000 {
				f.Add(byte(b.Codec()), b.Records())
			}
		}
	}
	header := logs(f)[0].batches[0][:record.HeaderSize]
	franz := kgo.DefaultDecompressor()
	f.Fuzz(func(t *testing.T, number byte, packed []byte) {
		const limit = 4 << 20
		codec := record.Codec(number % 5)
		ours, err := record.Decompress(nil, codec, packed, limit)
		if errors.Is(err, record.ErrTooLarge) || len(packed) == 0 {
			return
		}
		batch := record.Batch(append(bytes.Clone(header), packed...))
		batch[22] = byte(codec) // the attributes
		_, refusal := batch.Unpack(nil, limit)
		if refusal == nil && err != nil {
			t.Fatalf("%v: the broker accepts what readers refuse: %v", codec, err)
		}
		if err != nil && isBeyondTheFormat(codec, packed) {
			return
		}
		theirs, theirErr := franz.Decompress(packed, kgo.CompressionCodecType(codec))
		switch {
		case err == nil && theirErr == nil && !bytes.Equal(ours, theirs):
			t.Fatalf("%v: our %d bytes differ from the %d of franz-go", codec, len(ours), len(theirs))
		case refusal == nil && theirErr != nil && len(ours) > 0: // a batch without records is refused later
			t.Fatalf("%v: the broker accepts what franz-go refuses: %v", codec, theirErr)
		case err != nil && theirErr == nil && len(theirs) > 0:
			t.Fatalf("%v: franz-go reads %d bytes, and we refuse them: %v", codec, len(theirs), err)
		}
	})
}

// isBeyondTheFormat reports whether franz-go may be right to differ, or must not get the input because it allocates stated sizes.
func isBeyondTheFormat(codec record.Codec, packed []byte) bool {
	switch codec {
	case record.CodecSnappy:
		return true // franz-go also reads S2, an extension of snappy that no other client reads
	case record.CodecZstd:
		var h zstd.Header
		return h.Decode(packed) == nil && h.FrameContentSize > 4<<20
	}
	return false
}
