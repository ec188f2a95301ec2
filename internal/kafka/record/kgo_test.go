package record

import (
	"bytes"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kgo reads what Builder writes, with every codec.
func TestBatchesAreReadByKgo(t *testing.T) {
	for _, codec := range codecs {
		batch := sample(codec, 300)
		batch.SetBaseOffset(100)
		if batch.Codec() != codec {
			t.Fatalf("%s: the batch has codec %s", codec, batch.Codec())
		}
		response := kmsg.NewFetchResponseTopicPartition()
		response.RecordBatches = batch
		got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Topic: "t", Offset: 100}, &response, kgo.DefaultDecompressor(), nil)
		if got.Err != nil || next != 400 || len(got.Records) != 300 {
			t.Fatalf("%s: %d records, next %d, %v", codec, len(got.Records), next, got.Err)
		}
		i := 0
		if err := batch.Iterate(func(want *Record) error {
			r := got.Records[i]
			i++
			in := Record{Offset: r.Offset, Timestamp: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value}
			for _, h := range r.Headers {
				in.Headers = append(in.Headers, Header(h))
			}
			return sameRecord(want, &in)
		}); err != nil {
			t.Errorf("%s: %v", codec, err)
		}
	}
}

func TestDecompressReadsWhatKgoWrites(t *testing.T) {
	plain := bytes.Repeat([]byte("leat carries a stream to a mill. "), 5000)
	for codec, option := range map[Codec]kgo.CompressionCodec{
		CodecGzip: kgo.GzipCompression(), CodecSnappy: kgo.SnappyCompression(), CodecLZ4: kgo.Lz4Compression(), CodecZstd: kgo.ZstdCompression(),
	} {
		compressor, err := kgo.DefaultCompressor(option)
		if err != nil {
			t.Fatal(err)
		}
		packed, _ := compressor.Compress(new(bytes.Buffer), plain)
		if got, err := Decompress(nil, codec, packed, len(plain)); err != nil || !bytes.Equal(got, plain) {
			t.Errorf("%s: %d bytes, %v", codec, len(got), err)
		}
		if _, err := Decompress(nil, codec, packed, len(plain)-1); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s above the limit: %v", codec, err)
		}
	}
}
