package handler

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// TestLostChangesAreAudited uses the responses that a node makes up if no controller answers.
func TestLostChangesAreAudited(t *testing.T) {
	for _, request := range []kmsg.Request{
		&kmsg.CreateTopicsRequest{Topics: make([]kmsg.CreateTopicsRequestTopic, 1)},
		&kmsg.DeleteTopicsRequest{Topics: make([]kmsg.DeleteTopicsRequestTopic, 1)},
		&kmsg.AlterConfigsRequest{Resources: make([]kmsg.AlterConfigsRequestResource, 1)},
		&kmsg.CreateACLsRequest{Creations: make([]kmsg.CreateACLsRequestCreation, 1)},
		&kmsg.DeleteACLsRequest{Filters: make([]kmsg.DeleteACLsRequestFilter, 1)},
		&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{Ops: make([]kmsg.AlterClientQuotasRequestEntryOp, 1)}}},
		&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "a"}}},
		&kmsg.RemoveRaftVoterRequest{},
	} {
		var codes []int16
		response := wire.Refuse(request, kerr.NotController)
		eachChange(request, response, func(code int16, _, _ string, _ ...any) { codes = append(codes, code) })
		if len(codes) != 1 || !uncertain(codes[0]) || wire.ErrorOf(response) != kerr.NotController {
			t.Errorf("%T: audited the codes %v of %+v", request, codes, response)
		}
	}
}
