package handler

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/audit"
	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/broker/internal/workqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DeleteRecords (key 21), versions 0 to 2: deletes the records before an offset (KIP-107). A worker moves the leader's
// log start, because that writes and deletes files. No worker is occupied while the request waits for the followers.
func deleteRecords(h *Handler, request *wire.Request, body *kmsg.DeleteRecordsRequest, respond wire.Responder) {
	deadline := h.Now().Add(time.Duration(max(body.TimeoutMillis, 0)) * time.Millisecond)
	h.workers.submit(respond, func() {
		response := body.ResponseKind().(*kmsg.DeleteRecordsResponse)
		parts := 1 // this function is a part too, because it uses the request until it returns
		for _, t := range body.Topics {
			parts += len(t.Partitions)
		}
		each := workqueue.Gather(parts, func() { respond(wire.Response{Body: response}) })
		image := h.Image()
		for _, t := range body.Topics {
			answers := make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
			response.Topics = append(response.Topics, kmsg.DeleteRecordsResponseTopic{Topic: t.Topic, Partitions: answers})
			var starts []byte // new start offsets, audited in one line per topic because stream apps delete records constantly
			for i, p := range t.Partitions {
				done := func(low int64, err *kerr.Error) {
					each(func() {
						answers[i] = kmsg.DeleteRecordsResponseTopicPartition{Partition: p.Partition, LowWatermark: low,
							ErrorCode: wire.Code(err)}
					})
				}
				partition, err := h.partition(image, t.Topic, p.Partition)
				if err == nil {
					err = h.mayDelete(image, t.Topic)
				}
				if err != nil {
					done(-1, err)
				} else if start, moved := partition.DeleteBefore(p.Offset, deadline, done); moved {
					starts = fmt.Appendf(starts, " %d:%d", p.Partition, start)
				}
			}
			if starts != nil {
				client := authorize.AuditClient(request)
				h.Audit.Changed(client, audit.Change{
					API: wire.Name(request.Key), Name: t.Topic, Detail: "delete the records before partition:offset" + string(starts),
					Routine: isHousekeeping(client.ClientID, t.Topic),
				})
			}
		}
		each(func() {})
	})
}

// trimmedSuffixes lists the name suffixes of the topics that a Leat app trims, other than repartition topics.
var trimmedSuffixes = []string{"-changelog", "-sink", "-source", "-redrive", "-samples", "-pass"}

// isHousekeeping reports whether a stream app is trimming one of its own topics. A Leat app's client ID is the prefix of those
// topics. Kafka Streams uses other client IDs, but trims only repartition topics.
func isHousekeeping(clientID, topic string) bool {
	endsIn := func(suffix string) bool { return strings.HasSuffix(topic, suffix) }
	isOwn := strings.HasPrefix(topic, clientID+"-") && slices.ContainsFunc(trimmedSuffixes, endsIn)
	return isOwn || endsIn("-repartition")
}

// mayDelete returns an error if clients may not delete records from the topic. As in Kafka, deletion is refused for
// internal topics and compact-only topics, but allowed if cleanup.policy is empty. Leat also refuses it for protected
// topics.
func (h *Handler) mayDelete(image *metadata.Image, name string) *kerr.Error {
	if metadata.IsInternal(name) {
		return kerr.InvalidTopicException
	}
	if metadata.IsProtected(image.TopicConfig(name)) {
		return kerr.PolicyViolation // the response has no field for a message
	}
	config, err := metadata.ParseTopicConfig(image.TopicConfigDefaults(h.NodeID, h.Config.TopicDefaults), image.TopicConfig(name))
	if err != nil || (config.Compact && !config.Delete) {
		return kerr.PolicyViolation
	}
	return nil
}
