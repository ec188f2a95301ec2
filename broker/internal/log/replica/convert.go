package replica

import (
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Unless a topic's compression.type is "producer", all of its batches must use the configured codec. The leader
// recompresses batches that arrive with a different one.

// keepCodec is the value of Replica.codec if producers choose the codec.
const keepCodec = -1

// setCompression applies the topic's compression settings.
func (r *Replica) setCompression(c *metadata.TopicConfig) {
	next := int32(keepCodec)
	if codec, ok := record.ParseCodec(c.CompressionType); ok {
		next = int32(codec)
	}
	r.codec.Store(next)
	r.maxRecord.Store(c.MaxRecordBytes)
}

// convert recompresses a produced batch with the topic's codec. It returns the batch unchanged if the codec already
// matches, or if the append will reject it anyway.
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
