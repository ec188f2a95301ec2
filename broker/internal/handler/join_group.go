package handler

import (
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// JoinGroup (key 11), versions 0 to 9: KIP-394 (a member gets its id first), KIP-345 (static
// members), KIP-814 (the leader may keep its assignment).
func joinGroup(h *Handler, request *wire.Request, body *kmsg.JoinGroupRequest, respond wire.Responder) {
	h.Groups.JoinGroup(body, request.ClientID, clientHost(request), bodyOf[*kmsg.JoinGroupResponse](respond))
}

// clientHost returns the address of the client in the form that Kafka uses in groups.
func clientHost(request *wire.Request) string {
	host := request.Conn.RemoteAddr.String()
	if address, _, err := net.SplitHostPort(host); err == nil {
		host = address
	}
	return "/" + host
}
