package handler

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// OffsetCommit (key 8), versions 2 to 10. Version 10 uses topic ids (KIP-848).
func offsetCommit(h *Handler, request *wire.Request, body *kmsg.OffsetCommitRequest, respond wire.Responder) {
	response := wire.Refuse(body, kerr.UnknownTopicOrPartition).(*kmsg.OffsetCommitResponse)
	c := offsetCommitOp{who: h.authorizer.Caller(request), topics: body.Topics, byID: body.Version >= 10, respond: func() { respond(wire.Response{Body: response}) },
		code: func(topic, partition int) *int16 { return &response.Topics[topic].Partitions[partition].ErrorCode }}
	h.commitOffsets(&c, body.Group, func(known []kmsg.OffsetCommitRequestTopic, done func(codes []int16)) {
		commit := *body
		commit.Topics = known
		h.Groups.OffsetCommit(&commit, done)
	})
}

// offsetCommitOp is a request to commit offsets.
type offsetCommitOp struct {
	who     authorize.Caller // authorizes topics given by ID; the API's rule checks topics given by name
	topics  []kmsg.OffsetCommitRequestTopic
	byID    bool                              // the topics have ids instead of names
	code    func(topic, partition int) *int16 // locates a partition's error code in the response, initially UNKNOWN_TOPIC_OR_PARTITION
	respond func()
}

// commitOffsets refuses partitions that do not exist, and passes the others to commit, which calls
// done with their error codes.
func (h *Handler) commitOffsets(c *offsetCommitOp, group string,
	commit func(known []kmsg.OffsetCommitRequestTopic, done func(codes []int16))) {
	wanted := make([]wantedTopic, len(c.topics))
	for i, t := range c.topics {
		wanted[i] = wantedTopic{name: t.Topic, id: t.TopicID}
		for j := range t.Partitions {
			wanted[i].highest = max(wanted[i].highest, t.Partitions[j].Partition)
		}
	}
	h.whenKnown(wanted, func(image *metadata.Image) {
		var known []kmsg.OffsetCommitRequestTopic
		var codes []*int16 // error codes of the partitions in known
		for i, t := range c.topics {
			topic, ok := image.Topic(t.Topic)
			refusal := kerr.UnknownTopicID
			if c.byID {
				if topic, ok = image.TopicByID(t.TopicID); ok {
					refusal = c.who.Needs(authorize.Read, authorize.OnTopic, topic.Name)
					ok = refusal == nil
				}
			}
			kept := kmsg.OffsetCommitRequestTopic{Topic: t.Topic, TopicID: t.TopicID}
			if ok {
				kept.Topic = topic.Name
			}
			for j, p := range t.Partitions {
				switch {
				case ok && topic.Partition(p.Partition) != nil:
					kept.Partitions = append(kept.Partitions, p)
					codes = append(codes, c.code(i, j))
				case !ok && c.byID:
					*c.code(i, j) = refusal.Code
				}
			}
			if len(kept.Partitions) > 0 {
				known = append(known, kept)
			}
		}
		if len(codes) == 0 && len(c.topics) > 0 {
			c.respond()
			return
		}
		done := func(results []int16) {
			for i, code := range results {
				*codes[i] = code
			}
			c.respond()
		}
		if err := h.admitOffsets(c.who.Request(), group, known); err != nil {
			done(slices.Repeat([]int16{err.Code}, len(codes)))
			return
		}
		commit(known, done)
	})
}
