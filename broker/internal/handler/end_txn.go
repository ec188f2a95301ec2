package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// EndTxn (key 26), versions 0 to 5: KIP-98. Since version 5 it increases the epoch of the producer
// and returns it (KIP-890).
func endTxn(h *Handler, _ *wire.Request, body *kmsg.EndTxnRequest, respond wire.Responder) {
	if body.TransactionalID == "" {
		respond(wire.Response{Body: wire.Refuse(body, kerr.InvalidRequest)})
		return
	}
	h.Transactions.EndTxn(body, bodyOf[*kmsg.EndTxnResponse](respond))
}
