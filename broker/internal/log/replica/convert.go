package replica

import (
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// If the compression.type of a topic is not "producer", all its batches have the same codec. The
// leader converts other batches.

// keepCodec is the value of Replica.codec if producers choose the codec.
const keepCodec = -1

// setCompression applies the configurations of the topic that are about compressed batches.
func (r *Replica) setCompression(c *metadata.TopicConfig) {
	next := int32(keepCodec)
	if codec, ok := record.ParseCodec(c.CompressionType); ok {
		next = int32(codec)
	}
	r.codec.Store(next)
	r.maxRecord.Store(c.MaxRecordBytes)
}

// convert returns a produced batch with the codec of the topic. It returns the batch itself if that
// has the codec, or if the append will refuse it.
func (r *Replica) convert(batch []byte) ([]byte, error) {
	to := r.codec.Load()
	b := record.Batch(batch)
	if to == keepCodec || len(batch) < record.HeaderSize || b.Codec() == record.Codec(to) || b.IsControl() ||
		r.log == nil || len(batch) > r.log.Config().MaxBatchBytes {
		return batch, nil
	}
	if err := b.Validate(); err != nil {
		return nil, err
	}
	limit := unpackLimit(r.log.Config().MaxBatchBytes)
	if record.Codec(to) == record.CodecNone {
		limit = min(limit, r.log.Config().MaxBatchBytes) // the append refuses larger batches
	}
	var converted []byte
	err := r.manager.unpacker.with(limit, nil, func(buffer []byte, limit int) (err error) {
		converted, err = b.Recompress(make([]byte, 0, len(batch)), record.Codec(to), limit, &buffer)
		return err
	})
	return converted, err
}
