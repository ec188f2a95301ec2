package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/scram"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DescribeUserScramCredentials (key 50), version 0: KIP-554.

func describeUserSCRAMCredentials(h *Handler, _ *wire.Request, body *kmsg.DescribeUserSCRAMCredentialsRequest,
	response *kmsg.DescribeUserSCRAMCredentialsResponse) *kerr.Error {
	image := h.Image()
	var users []string
	asked := map[string]int{}
	for _, u := range body.Users {
		asked[u.Name]++
		if asked[u.Name] == 1 {
			users = append(users, u.Name)
		}
	}
	if len(users) == 0 {
		users = image.Users()
	}
	for _, user := range users {
		r := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: user}
		for _, m := range scram.Mechanisms {
			if c, ok := image.Credential(user, m); ok {
				r.CredentialInfos = append(r.CredentialInfos, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{Mechanism: int8(m), Iterations: c.Iterations})
			}
		}
		switch {
		case asked[user] > 1:
			r.CredentialInfos = nil
			r.ErrorCode = kerr.DuplicateResource.Code
			r.ErrorMessage = wire.Messagef("Cannot describe SCRAM credentials for the same user twice in a single request: %s", user)
		case r.CredentialInfos == nil:
			r.ErrorCode = kerr.ResourceNotFound.Code
			r.ErrorMessage = wire.Messagef("Attempt to describe a user credential that does not exist: %s", user)
		}
		response.Results = append(response.Results, r)
	}
	return nil
}
