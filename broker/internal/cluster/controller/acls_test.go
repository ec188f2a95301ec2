package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// activeController returns a function with which a new controller decides and commits a request.
func activeController() func(kmsg.Request) (changed bool, err *kerr.Error) {
	c := New(Config{NodeID: 1, Session: time.Minute})
	c.Step(time.Unix(1, 0), BecameLeader{Epoch: 1, Image: metadata.Empty(), ClusterID: metadata.UUID{1}})
	return func(request kmsg.Request) (changed bool, err *kerr.Error) {
		step := c.Step(time.Unix(1, 0), Request{Body: request})
		answers := append(step.Answers, c.Step(time.Unix(1, 0), Committed{Proposal: c.proposed, Image: c.image}).Answers...)
		return len(step.Proposals) > 0, wire.ErrorOf(answers[0].Response)
	}
}

func TestListsAreBounded(t *testing.T) {
	slow.Extra(t)
	decide := activeController()
	create := func(count int, name string) kmsg.Request {
		request := &kmsg.CreateACLsRequest{}
		for i := range count {
			request.Creations = append(request.Creations, kmsg.CreateACLsRequestCreation{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name, Host: "*",
				ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: fmt.Sprint("User:", i), Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow})
		}
		return request
	}
	remove := func(count int, operation kmsg.ACLOperation) kmsg.Request {
		return &kmsg.DeleteACLsRequest{Filters: slices.Repeat([]kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, PermissionType: 1, Operation: operation}}, count)}
	}
	for _, step := range []struct {
		name    string
		request kmsg.Request
		want    *kerr.Error
	}{
		{"invalid UTF-8", create(1, "\xff"), kerr.InvalidRequest},
		{"a control character", create(1, "\x1b"), kerr.InvalidRequest},
		{"too many ACLs", create(maxRequestItems+1, "a"), kerr.PolicyViolation},
		{"too many quotas", &kmsg.AlterClientQuotasRequest{Entries: make([]kmsg.AlterClientQuotasRequestEntry, maxRequestItems+1)}, kerr.PolicyViolation},
		{"names that JSON makes longer", create(1000, strings.Repeat("<", 1000)), kerr.PolicyViolation},
		{"3 MB of names", create(3000, strings.Repeat("a", 1000)), nil},
		{"6 MB of names", create(3000, strings.Repeat("b", 1000)), nil},
		{"9 MB of names", create(3000, strings.Repeat("c", 1000)), kerr.PolicyViolation},
		{"too many comparisons", remove(1000, kmsg.ACLOperationWrite), kerr.PolicyViolation},
		{"too many matches", remove(2, kmsg.ACLOperationRead), kerr.PolicyViolation},
	} {
		if changed, err := decide(step.request); err != step.want || changed != (err == nil) {
			t.Errorf("%s: error %v, changed %t", step.name, err, changed)
		}
	}
}
