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

// A node that supports only metadata.version 27 cannot read users, ACLs and quotas.
func TestSecurityNeedsItsMetadataVersion(t *testing.T) {
	level := func(level int16, kind int8) kmsg.Request {
		return &kmsg.UpdateFeaturesRequest{Version: 2, FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
			{Feature: metadata.VersionFeature, MaxVersionLevel: level, UpgradeType: kind}}}
	}
	for _, change := range []kmsg.Request{
		&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "a", Host: "*", Principal: "User:a",
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow}}},
		&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user"}},
			Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1}}}}},
		&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			{Name: "a", Mechanism: 1, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: make([]byte, 32)}}},
	} {
		decide := activeController()
		for n, step := range []struct {
			request kmsg.Request
			want    *kerr.Error
		}{
			{level(27, safeDowngrade), nil},
			{change, kerr.UnsupportedVersion},
			{level(28, upgrade), nil},
			{change, nil},
			{level(27, safeDowngrade), kerr.InvalidUpdateVersion},
			{level(26, safeDowngrade), kerr.InvalidUpdateVersion},
		} {
			if _, err := decide(step.request); err != step.want {
				t.Errorf("%T, step %d: got %v, want %v", change, n, err, step.want)
			}
		}
	}
}
