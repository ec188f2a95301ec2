package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// OffsetFetch (key 9), versions 1 to 10: all partitions (version 2), stable offsets (version 7,
// KIP-447), several groups (version 8, KIP-709), topic ids (version 10, KIP-848).
func offsetFetch(h *Handler, _ *wire.Request, body *kmsg.OffsetFetchRequest, respond wire.Responder) {
	if body.Version < 10 {
		h.Groups.OffsetFetch(body, bodyOf[*kmsg.OffsetFetchResponse](respond))
		return
	}
	image := h.Image()
	named := *body
	named.Groups = make([]kmsg.OffsetFetchRequestGroup, len(body.Groups))
	for i := range body.Groups {
		named.Groups[i] = withNames(&body.Groups[i], image)
	}
	h.Groups.OffsetFetch(&named, func(fetched *kmsg.OffsetFetchResponse) {
		for i := range fetched.Groups {
			withIDs(&fetched.Groups[i], &body.Groups[i], image)
		}
		respond(wire.Response{Body: fetched})
	})
}

// withNames returns a copy of a group's request with topic IDs resolved to names. Unknown topics are dropped.
func withNames(asked *kmsg.OffsetFetchRequestGroup, image *metadata.Image) kmsg.OffsetFetchRequestGroup {
	named := *asked
	if asked.Topics == nil {
		return named // all topics
	}
	named.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	for _, t := range asked.Topics {
		if topic, ok := image.TopicByID(t.TopicID); ok {
			t.Topic = topic.Name
			named.Topics = append(named.Topics, t)
		}
	}
	return named
}

// withIDs fills in a response's topic IDs, and adds entries for requested topics that don't exist. It drops the
// offsets of deleted topics, which no longer have an ID.
func withIDs(group *kmsg.OffsetFetchResponseGroup, asked *kmsg.OffsetFetchRequestGroup, image *metadata.Image) {
	known := group.Topics
	group.Topics = nil
	for _, t := range known {
		if topic, ok := image.Topic(t.Topic); ok {
			t.TopicID = topic.ID
			group.Topics = append(group.Topics, t)
		}
	}
	if group.ErrorCode != 0 {
		return
	}
	for _, t := range asked.Topics {
		if _, ok := image.TopicByID(t.TopicID); ok {
			continue
		}
		unknown := kmsg.OffsetFetchResponseGroupTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			partition := kmsg.NewOffsetFetchResponseGroupTopicPartition()
			partition.Partition = p
			partition.Offset = -1
			partition.ErrorCode = kerr.UnknownTopicID.Code
			unknown.Partitions = append(unknown.Partitions, partition)
		}
		group.Topics = append(group.Topics, unknown)
	}
}
