package handler

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// SaslHandshake (key 17), versions 0 and 1, and SaslAuthenticate (key 36), versions 0 to 2: KIP-43,
// KIP-152, KIP-368.

// unexpectedSASL rejects a SASL request that arrives outside a login. During a login, the server handles SASL
// requests itself.
func unexpectedSASL(_ *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
	refuse(request, wire.Errorf(kerr.IllegalSaslState, "SaslAuthenticate request received after successful authentication"), respond)
}
