package wire

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// refuseLists fills in the per-item errors for changes of ACLs, quotas and users, whose responses don't mirror their requests.
func refuseLists(response kmsg.Response, request kmsg.Request, err *kerr.Error) {
	switch r := request.(type) {
	case *kmsg.CreateACLsRequest:
		response.(*kmsg.CreateACLsResponse).Results = slices.Repeat([]kmsg.CreateACLsResponseResult{{ErrorCode: err.Code}}, len(r.Creations))
		for i := range min(len(r.Creations), explainedItems) {
			response.(*kmsg.CreateACLsResponse).Results[i].ErrorMessage = &err.Description
		}
	case *kmsg.DeleteACLsRequest:
		response.(*kmsg.DeleteACLsResponse).Results = slices.Repeat([]kmsg.DeleteACLsResponseResult{{ErrorCode: err.Code}}, len(r.Filters))
		for i := range min(len(r.Filters), explainedItems) {
			response.(*kmsg.DeleteACLsResponse).Results[i].ErrorMessage = &err.Description
		}
	case *kmsg.AlterUserSCRAMCredentialsRequest: // one result for each user in either list
		var users []string
		for _, d := range r.Deletions {
			users = append(users, d.Name)
		}
		for _, u := range r.Upsertions {
			users = append(users, u.Name)
		}
		slices.Sort(users)
		results := &response.(*kmsg.AlterUserSCRAMCredentialsResponse).Results
		for _, user := range slices.Compact(users) {
			*results = append(*results, kmsg.AlterUserSCRAMCredentialsResponseResult{User: user, ErrorCode: err.Code, ErrorMessage: &err.Description})
		}
	case *kmsg.AlterClientQuotasRequest:
		entries := response.(*kmsg.AlterClientQuotasResponse).Entries
		for i := range entries {
			if i >= explainedItems {
				entries[i].ErrorMessage = nil
			}
			for _, part := range r.Entries[i].Entity {
				entries[i].Entity = append(entries[i].Entity, kmsg.AlterClientQuotasResponseEntryEntity(part))
			}
		}
	}
}

// explainedItems limits how many items carry the error message. The message is much longer than a request item, so
// repeating it would inflate the response.
const explainedItems = 100
