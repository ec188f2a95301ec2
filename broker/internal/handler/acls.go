package handler

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DescribeAcls, CreateAcls and DeleteAcls (keys 29 to 31), versions 1 to 3: KIP-140, KIP-290
// (prefixed patterns), KIP-373 (users as resources).

var errNoAuthorizer = wire.Errorf(kerr.SecurityDisabled, "The broker does not check ACLs. Set authorizer.class.name on all nodes.")

// alterACLs forwards CreateAcls and DeleteAcls to the controller. It rejects them if authorization is disabled, since
// the ACLs would have no effect.
func alterACLs(h *Handler, ctx context.Context, request *wire.Request, respond wire.Responder) {
	if !h.Config.Authorization.Enable && !h.Nodes {
		refuse(request, errNoAuthorizer, respond)
		return
	}
	forward(h, ctx, request, respond)
}

func describeACLs(h *Handler, _ *wire.Request, body *kmsg.DescribeACLsRequest, response *kmsg.DescribeACLsResponse) *kerr.Error {
	if !h.Config.Authorization.Enable {
		return errNoAuthorizer
	}
	filter := &metadata.ACLFilter{ResourceType: body.ResourceType, ResourceName: body.ResourceName, ResourcePatternType: body.ResourcePatternType,
		Principal: body.Principal, Host: body.Host, Operation: body.Operation, PermissionType: body.PermissionType}
	if err := filter.Validate(); err != nil {
		return wire.Errorf(kerr.InvalidRequest, "%v", err)
	}
	var last *kmsg.DescribeACLsResponseResource
	for _, a := range h.Image().ACLs().Candidates(filter) {
		if !filter.Matches(a) {
			continue
		}
		if last == nil || last.ResourceType != a.Resource || last.ResourcePatternType != a.Pattern || last.ResourceName != a.Name {
			response.Resources = append(response.Resources, kmsg.DescribeACLsResponseResource{ResourceType: a.Resource, ResourcePatternType: a.Pattern, ResourceName: a.Name})
			last = &response.Resources[len(response.Resources)-1]
		}
		last.ACLs = append(last.ACLs, kmsg.DescribeACLsResponseResourceACL{Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.Permission})
	}
	return nil
}
