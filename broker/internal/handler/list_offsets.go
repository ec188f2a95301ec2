package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// ListOffsets (key 2), versions 1 to 11: by time, by largest timestamp (KIP-734), earliest local
// and latest tiered offset (KIP-405, KIP-1005). There is no tiered storage, so the earliest local
// offset is the earliest one, and there is no latest tiered one.
//
// As in Kafka, a replica ID below -1 makes the latest offset the end of the log, including unreplicated records.

// listSince maps each special timestamp to the first ListOffsets version that supports it.
var listSince = map[int64]int16{-1: 1, -2: 1, -3: 7, -4: 8, -5: 9, -6: 11}

// listOffsets runs on a worker, because looking up a timestamp reads from disk. If this broker doesn't know a topic
// yet, it briefly waits for newer metadata, because sarama gives up after two errors.
func listOffsets(h *Handler, _ *wire.Request, body *kmsg.ListOffsetsRequest, respond wire.Responder) {
	wanted := make([]wantedTopic, len(body.Topics))
	for i := range body.Topics {
		t := &body.Topics[i]
		wanted[i].name = t.Topic
		for j := range t.Partitions {
			wanted[i].highest = max(wanted[i].highest, t.Partitions[j].Partition)
		}
	}
	h.whenKnown(wanted, func(image *metadata.Image) {
		h.workers.submit(respond, func() { respond(wire.Response{Body: h.listed(body, image)}) })
	})
}

func (h *Handler) listed(body *kmsg.ListOffsetsRequest, image *metadata.Image) *kmsg.ListOffsetsResponse {
	response := body.ResponseKind().(*kmsg.ListOffsetsResponse)
	asked := seen[fetchKey]{}
	for i := range body.Topics {
		t := &body.Topics[i]
		topic := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			repeated := asked.again(fetchKey{name: t.Topic, partition: p.Partition})
			listed := partition.Listed{Offset: -1, Timestamp: -1, LeaderEpoch: -1}
			partition, err := h.partition(image, t.Topic, p.Partition)
			if since, special := listSince[p.Timestamp]; p.Timestamp < 0 && (!special || body.Version < since) {
				err = kerr.UnsupportedVersion
			} else if repeated {
				err = kerr.InvalidRequest // Kafka refuses duplicates, too
			}
			if err == nil {
				listed, err = partition.ListOffset(p.Timestamp, body.IsolationLevel == 1, p.CurrentLeaderEpoch)
			}
			if wantsLogEnd := p.Timestamp == -1 && body.ReplicaID < -1; wantsLogEnd && err == nil {
				_, listed.Offset, err = partition.EpochEnd(p.CurrentLeaderEpoch, listed.LeaderEpoch)
			}
			topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition,
				ErrorCode: wire.Code(err), Offset: listed.Offset, Timestamp: listed.Timestamp, LeaderEpoch: listed.LeaderEpoch})
		}
		response.Topics = append(response.Topics, topic)
	}
	return response
}
