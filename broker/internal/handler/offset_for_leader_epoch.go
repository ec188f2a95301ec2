package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// OffsetForLeaderEpoch (key 23), versions 2 to 4: returns the end of a leader epoch. Consumers and
// followers use it to notice that their log has diverged (KIP-101, KIP-279, KIP-320).
func offsetForLeaderEpoch(h *Handler, _ *wire.Request, body *kmsg.OffsetForLeaderEpochRequest,
	response *kmsg.OffsetForLeaderEpochResponse) *kerr.Error {
	image := h.Image()
	for i := range body.Topics {
		t := &body.Topics[i]
		topic := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			answer := kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: p.Partition, LeaderEpoch: -1, EndOffset: -1}
			partition, err := h.partition(image, t.Topic, p.Partition)
			if err == nil {
				answer.LeaderEpoch, answer.EndOffset, err = partition.EpochEnd(p.CurrentLeaderEpoch, p.LeaderEpoch)
			}
			answer.ErrorCode = wire.Code(err)
			topic.Partitions = append(topic.Partitions, answer)
		}
		response.Topics = append(response.Topics, topic)
	}
	return nil
}
