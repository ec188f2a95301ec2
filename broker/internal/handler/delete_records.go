package handler

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/audit"
	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DeleteRecords (key 21), versions 0 to 2: deletes the records before an offset (KIP-107). A worker
// executes it, because it writes and deletes files.
func deleteRecords(h *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
	body := request.Body.(*kmsg.DeleteRecordsRequest)
	h.workers.submit(respond, func() {
		response := body.ResponseKind().(*kmsg.DeleteRecordsResponse)
		image := h.Image()
		for i := range body.Topics {
			t := &body.Topics[i]
			topic := kmsg.DeleteRecordsResponseTopic{Topic: t.Topic}
			var starts []byte // new start offsets, audited in one line per topic because stream apps delete records constantly
			for j := range t.Partitions {
				p := &t.Partitions[j]
				low, deleted, err := h.deleteBefore(image, t.Topic, p)
				if deleted {
					starts = fmt.Appendf(starts, " %d:%d", p.Partition, low)
				}
				topic.Partitions = append(topic.Partitions, kmsg.DeleteRecordsResponseTopicPartition{
					Partition: p.Partition, LowWatermark: low, ErrorCode: errorCode(err)})
			}
			if starts != nil {
				client := authorize.AuditClient(request)
				h.Audit.Changed(client, audit.Change{
					API: wire.Name(request.Key), Name: t.Topic, Detail: "delete the records before partition:offset" + string(starts),
					Routine: isHousekeeping(client.ClientID, t.Topic),
				})
			}
			response.Topics = append(response.Topics, topic)
		}
		respond(wire.Response{Body: response})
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

// deleteBefore deletes a partition's records before the requested offset. It returns the new start offset, and
// whether the start offset moved.
func (h *Handler) deleteBefore(image *metadata.Image, topic string, p *kmsg.DeleteRecordsRequestTopicPartition) (int64, bool, *kerr.Error) {
	partition, err := h.partition(image, topic, p.Partition)
	if err == nil {
		err = h.mayDelete(image, topic)
	}
	if err != nil {
		return -1, false, err
	}
	const earliest = -2
	before, _ := partition.ListOffset(earliest, false, -1) // an error causes at most an extra line in the audit log
	start, err := partition.DeleteBefore(p.Offset)
	return start, err == nil && start > before.Offset, err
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
