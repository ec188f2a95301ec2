package handler

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// DeleteGroups (key 42), versions 0 to 3: KIP-229. Version 3 has room for error messages. Like Kafka, the
// coordinator sends none for consumer groups, because the codes say it all.
func deleteGroups(h *Handler, request *wire.Request, body *kmsg.DeleteGroupsRequest, respond wire.Responder) {
	h.Groups.DeleteGroups(body, func(response *kmsg.DeleteGroupsResponse) {
		for _, g := range response.Groups {
			if g.ErrorCode == 0 {
				h.auditLocal(request, g.Group, "delete the group")
			}
		}
		respond(wire.Response{Body: response})
	})
}

// OffsetDelete (key 47), version 0: KIP-496. Each request is audited in a single line. Deleting a nonexistent offset
// succeeds, so a line per offset would let clients flood the audit log.
func offsetDelete(h *Handler, request *wire.Request, body *kmsg.OffsetDeleteRequest, respond wire.Responder) {
	const named = 20 // maximum number of partitions named in the audit line
	h.Groups.OffsetDelete(body, func(response *kmsg.OffsetDeleteResponse) {
		detail := "delete the offsets of"
		count := 0
		for _, t := range response.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 {
					continue
				}
				count++
				if count <= named {
					detail += fmt.Sprintf(" %.249s-%d", t.Topic, p.Partition)
				}
			}
		}
		if count > named {
			detail += fmt.Sprintf(" and %d more", count-named)
		}
		if count > 0 {
			h.auditLocal(request, body.Group, detail)
		}
		respond(wire.Response{Body: response})
	})
}
