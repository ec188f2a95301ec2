package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// ListPartitionReassignments (key 46), version 0: KIP-455. It returns the reassignments in the
// image of this node.

func listPartitionReassignments(h *Handler, _ *wire.Request, body *kmsg.ListPartitionReassignmentsRequest,
	response *kmsg.ListPartitionReassignmentsResponse) *kerr.Error {
	image := h.Image()
	add := func(t *metadata.Topic, wanted func(int32) bool) {
		topic := kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Name}
		for n := range t.Partitions {
			p := &t.Partitions[n]
			if !p.Moving() || !wanted(p.ID) {
				continue
			}
			partition := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
			partition.Partition = p.ID
			partition.Replicas = p.Replicas
			partition.AddingReplicas = p.Adding
			partition.RemovingReplicas = p.Removing
			if p.MoveRate > 0 {
				balance.SetThrottle(&partition.UnknownTags, p.MoveRate)
			}
			topic.Partitions = append(topic.Partitions, partition)
		}
		if len(topic.Partitions) > 0 {
			response.Topics = append(response.Topics, topic)
		}
	}
	if body.Topics == nil {
		for _, t := range image.Topics() {
			add(t, func(int32) bool { return true })
		}
	}
	for _, asked := range body.Topics {
		if t, ok := image.Topic(asked.Topic); ok {
			wanted := map[int32]bool{}
			for _, p := range asked.Partitions {
				wanted[p] = true
			}
			add(t, func(p int32) bool { return wanted[p] })
		}
	}
	return nil
}
