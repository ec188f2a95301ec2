package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// FindCoordinator (key 10), versions 0 to 6. Since version 4, a request can contain several keys (KIP-699). The
// coordinator's internal topic is created on first use.
func findCoordinator(h *Handler, request *wire.Request, body *kmsg.FindCoordinatorRequest, respond wire.Responder) {
	keys := body.CoordinatorKeys
	if body.Version < 4 {
		keys = []string{body.CoordinatorKey}
	}
	answer := func() {
		out := body.ResponseKind().(*kmsg.FindCoordinatorResponse)
		for _, key := range keys {
			out.Coordinators = append(out.Coordinators, h.coordinator(body.CoordinatorType, key, request.Conn.Listener))
		}
		if body.Version < 4 {
			one := out.Coordinators[0]
			out.Coordinators = nil
			out.ErrorCode = one.ErrorCode
			out.ErrorMessage = one.ErrorMessage
			out.NodeID = one.NodeID
			out.Host = one.Host
			out.Port = one.Port
		}
		respond(wire.Response{Body: out})
	}
	topic, ok := coordinatorTopics[body.CoordinatorType]
	if _, exists := h.Image().Topic(topic); exists || !ok || h.withoutController() {
		answer()
		return
	}
	h.createInternalTopic(request, topic, answer)
}

// withoutController reports whether the cluster has lost its controller. Trying to create a topic would then only
// keep the client waiting.
func (h *Handler) withoutController() bool { return h.LostController != nil && h.LostController() }

// coordinatorTopics are the topics in which the coordinators store their state.
var coordinatorTopics = map[int8]string{wire.GroupCoordinator: metadata.OffsetsTopic, wire.TransactionCoordinator: metadata.TransactionsTopic}

// createInternalTopic creates a topic and then calls done, even if that failed. Clients ask again
// until there is a coordinator.
func (h *Handler) createInternalTopic(cause *wire.Request, name string, done func()) {
	h.createDefault(cause, []string{name}, func(results []kmsg.CreateTopicsResponseTopic) {
		for _, r := range results {
			switch err := kerr.ErrorForCode(r.ErrorCode); err {
			case nil, kerr.TopicAlreadyExists:
			case kerr.NotController:
				h.Logger.Debug().Err(err).Str("topic", name).Msg("internal topic not created yet")
			default:
				h.Logger.Warn().Err(err).Str("topic", name).
					Msg("internal topic cannot be created, so its coordinators do not work: check its replication factor in the configuration and the number of brokers")
			}
		}
		done()
	})
}

// coordinator returns the coordinator for a key.
func (h *Handler) coordinator(kind int8, key, listener string) kmsg.FindCoordinatorResponseCoordinator {
	out := kmsg.NewFindCoordinatorResponseCoordinator()
	out.Key = key
	out.NodeID = -1
	out.Port = -1
	fail := func(err *kerr.Error, why string) kmsg.FindCoordinatorResponseCoordinator {
		out.ErrorCode = err.Code
		out.ErrorMessage = &why
		return out
	}
	name, ok := coordinatorTopics[kind]
	switch {
	case !ok:
		return fail(kerr.InvalidRequest, "unknown type of coordinator")
	case key == "" && kind == wire.GroupCoordinator:
		return fail(kerr.InvalidGroupID, "the group id is empty")
	case key == "":
		return fail(kerr.InvalidRequest, "the transactional id is empty")
	}
	image := h.Image()
	topic, ok := image.Topic(name)
	if !ok || len(topic.Partitions) == 0 {
		return fail(kerr.CoordinatorNotAvailable, "the controller has not created "+name+" yet")
	}
	p := &topic.Partitions[coordinator.PartitionFor(key, int32(len(topic.Partitions)))]
	if b, ok := image.Broker(p.Leader); ok && !b.Fenced {
		if e, ok := endpointOf(b, listener); ok {
			out.NodeID = e.NodeID
			out.Host = e.Host
			out.Port = e.Port
			return out
		}
	}
	return fail(kerr.CoordinatorNotAvailable, "the coordinator's partition has no leader")
}
