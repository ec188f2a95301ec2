package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// ConsumerGroupHeartbeat (key 68), versions 0 and 1: the consumer protocol (KIP-848). Version 1
// adds regular expressions and member ids that clients choose. It requires group.version 1.
func consumerGroupHeartbeat(h *Handler, request *wire.Request, body *kmsg.ConsumerGroupHeartbeatRequest, respond wire.Responder) {
	if h.Image().FeatureLevel(metadata.GroupFeature) < 1 {
		respond(wire.Response{Body: wire.Refuse(body, kerr.UnsupportedVersion)})
		return
	}
	h.Groups.ConsumerGroupHeartbeat(body, request.ClientID, clientHost(request), h.authorizer.Caller(request).Describable(), bodyOf[*kmsg.ConsumerGroupHeartbeatResponse](respond))
}
