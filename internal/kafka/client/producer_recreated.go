package client

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
)

// numbering translates a producer's sequence numbers for a topic that was deleted and created again. In Apache Kafka, the new
// partition requires the producer to start at 0 (KAFKA-15591), but the queued batches already have their numbers.
type numbering struct {
	topicID [16]byte // the topic that the numbers are valid for
	origin  int32    // the producer's sequence number that is sent as 0
}

// encode returns the bytes to send for a batch.
func (n numbering) encode(batch producerBatch) []byte {
	if n.origin == 0 {
		return batch.bytes
	}
	renumbered := record.Batch(slices.Clone(batch.bytes))
	renumbered.SetBaseSequence(record.AddSequence(batch.sequence, -n.origin))
	return renumbered
}

// wasRecreated reports whether the topic has been replaced since the producer last wrote to the partition.
func (pp *producerPartition) wasRecreated() bool { return pp.id != pp.numbering.topicID }

// missedPinnedTopic reports whether a batch that was stored at an offset has reached the successor of a pinned topic.
// Older brokers find a topic by its name, so the only sign may be that the offsets have started over.
func (p *Producer) missedPinnedTopic(pp *producerPartition, offset int64) bool {
	if p.cfg.Pinned == nil {
		return false
	}
	id, isPinned := p.cfg.Pinned(pp.topic.name)
	hasOtherID := id != [16]byte{} && pp.id != id
	startedOver := offset >= 0 && offset < pp.next
	return isPinned && (hasOtherID || startedOver)
}
