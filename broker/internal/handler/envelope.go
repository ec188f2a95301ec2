package handler

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// envelope serves Envelope (key 58, KIP-590) on the inter-node listener. Kafka wraps forwarded requests in it. Leat
// forwards requests directly, and uses the envelope for the messages of package backup, which have no Kafka API.
func envelope(h *Handler, _ *wire.Request, body *kmsg.EnvelopeRequest, respond wire.Responder) {
	message := slices.Clone(body.RequestData)
	response := body.ResponseKind().(*kmsg.EnvelopeResponse)
	h.Go(func() {
		response.ResponseData = h.Backup(message)
		respond(wire.Response{Body: response})
	})
}
