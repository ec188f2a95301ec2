package scope

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/stream/internal/manifest"
)

const (
	read   = kmsg.ACLOperationRead
	write  = kmsg.ACLOperationWrite
	remove = kmsg.ACLOperationDelete
)

// allow returns an ACL for a topic, or for a prefix if the name ends with a hyphen.
func allow(user string, operation kmsg.ACLOperation, name string) metadata.ACL {
	acl := metadata.ACL{
		Resource: kmsg.ACLResourceTypeTopic, Pattern: kmsg.ACLResourcePatternTypeLiteral, Name: name,
		Principal: "User:" + user, Host: metadata.Wildcard, Operation: operation, Permission: kmsg.ACLPermissionTypeAllow,
	}
	if strings.HasSuffix(name, "-") {
		acl.Pattern = kmsg.ACLResourcePatternTypePrefixed
	}
	return acl
}

func denied(acl metadata.ACL) metadata.ACL {
	acl.Permission = kmsg.ACLPermissionTypeDeny
	return acl
}

func from(host string, acl metadata.ACL) metadata.ACL {
	acl.Host = host
	return acl
}

func TestTopicsInScope(t *testing.T) {
	type acls = []metadata.ACL
	prefix := allow("ann", kmsg.ACLOperationAll, "shop-")
	plan := allow("ann", write, "shop-plan")
	orders := allow("ann", read, "orders")
	for name, c := range map[string]struct {
		acls      acls // nil for a cluster without an authorizer
		operation kmsg.ACLOperation
		topic     string
		want      bool
	}{
		"anything is read without an authorizer":    {nil, read, "payroll", true},
		"nothing foreign is deleted even then":      {nil, remove, "payroll", false},
		"the prefix alone doesn't make it our own":  {acls{prefix}, remove, "shop-payments", false},
		"a neighbour's changelog":                   {acls{prefix}, remove, "shop-eu-totals-changelog", false},
		"a source's records":                        {acls{prefix}, remove, "shop-eu-rows-source", false},
		"a neighbour's plan":                        {acls{prefix}, remove, "shop-eu-plan", false},
		"an own changelog":                          {acls{prefix}, remove, "shop-totals-changelog", true},
		"an own changelog that the user only wrote": {acls{plan, allow("ann", write, "shop-a-changelog")}, remove, "shop-a-changelog", true},
		"a changelog that the user never had":       {acls{plan}, remove, "shop-payments-changelog", false},
		"an own changelog of a super user's app":    {acls{}, remove, "shop-totals-changelog", true},
		"an input of a super user's app":            {acls{orders}, read, "orders", false},
		"an input":                                  {acls{plan, orders}, read, "orders", true},
		"reading doesn't allow writing":             {acls{plan, orders}, write, "orders", false},
		"a second user lacks the permission":        {acls{plan, orders, allow("bob", write, "shop-")}, read, "orders", false},
		"a second user can't write the plan":        {acls{plan, orders, allow("bob", read, "shop-")}, read, "orders", true},
		"an administrator adds nothing":             {acls{plan, allow("root", kmsg.ACLOperationAll, "*")}, read, "orders", false},
		"everybody can write the plan":              {acls{allow("*", write, "shop-plan"), orders}, read, "orders", false},
		"everybody can read the topic":              {acls{plan, allow("*", read, "orders")}, read, "orders", true},
		"deny beats allow":                          {acls{plan, allow("ann", read, "*"), denied(orders)}, read, "orders", false},
		"both from the same hosts":                  {acls{from("10.0.0.0/8", plan), from("10.0.0.0/8", orders)}, read, "orders", true},
		"the plan from more hosts":                  {acls{plan, from("10.0.0.1", orders)}, read, "orders", false},
		"a wildcard writer isn't a user":            {acls{plan, orders, allow("connect", write, "*")}, read, "orders", true},
		"nor is one that may also read the plan":    {acls{plan, orders, allow("bob", write, "*"), allow("bob", read, "shop-")}, read, "orders", true},
		"a wildcard writer is the only one":         {acls{allow("ann", write, "*"), orders}, read, "orders", true},
		"two wildcard writers are the only ones":    {acls{allow("ann", write, "*"), allow("bob", write, "*"), orders}, read, "orders", false},
		"a named topic is written":                  {acls{plan}, write, "named", true},
		"a named topic is never deleted":            {acls{plan}, remove, "named", false},
	} {
		s := &Scope{app: "shop", mode: asCaller, named: Named{Topics: []string{"named"}}, taken: map[string]bool{"shop-eu-totals-changelog": true}}
		if c.acls != nil {
			s.limitTo(c.acls)
		}
		if err := s.Check(client.OnTopics(c.operation, c.topic)...); (err == nil) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestClusterThatAllowsEveryone(t *testing.T) {
	s := &Scope{app: "shop", allowsEveryone: true}
	s.limitTo([]metadata.ACL{allow("bob", read, "payroll")})
	for topic, want := range map[string]bool{"orders": true, "payroll": false} {
		if err := s.Check(client.OnTopics(read, topic)...); (err == nil) != want {
			t.Errorf("%s: %v", topic, err)
		}
	}
}

func TestGroupsAndTransactionsInScope(t *testing.T) {
	s := &Scope{app: "shop", named: Named{Topics: []string{"billing"}}}
	for id, want := range map[string]bool{"shop": true, "shop-rebuild-0123abcd": true, "shop-eu": false, "billing": false} {
		for _, a := range []client.Access{
			{Operation: read, Resource: kmsg.ACLResourceTypeGroup, Name: id},
			{Operation: write, Resource: kmsg.ACLResourceTypeTransactionalId, Name: id + ":operation"},
		} {
			if err := s.Check(a); (err == nil) != want {
				t.Errorf("%v: %v", a, err)
			}
		}
	}
}

func TestRefusalListsAllTopics(t *testing.T) {
	s := &Scope{app: "shop"}
	err := s.Check(client.OnTopics(read, "b", "shop-plan", "a", "b")...)
	if !errors.Is(err, client.ErrNotAuthorized) || !strings.Contains(err.Error(), "--allow-topic a,b ") {
		t.Errorf("got %v", err)
	}
	if err := s.Check(client.OnTopics(read, "a;reboot")...); err == nil || strings.Contains(err.Error(), "--allow-topic") {
		t.Errorf("for shell code, got %v", err)
	}
}

func TestRefusalNamesUserAndOperation(t *testing.T) {
	s := &Scope{app: "shop"}
	s.limitTo([]metadata.ACL{allow("ann", write, "shop-"), allow("bob", write, "shop-"), allow("ann", read, "orders")})
	if err := s.Check(client.OnTopics(read, "orders")...); err == nil || !strings.Contains(err.Error(), "that User:bob may read orders") {
		t.Errorf("got %v", err)
	}
}

func TestProgramAllowsOnlyItsOperations(t *testing.T) {
	program := &manifest.Manifest{App: "shop"}
	program.Topics = []manifest.Topic{{Topic: "orders", Role: "source"}, {Topic: "totals", Role: "sink", Key: "string", Value: "string"}}
	for _, c := range []struct {
		purpose   Purpose
		operation kmsg.ACLOperation
		topic     string
		want      bool
	}{
		{nil, read, "orders", true},
		{nil, write, "orders", false},
		{nil, kmsg.ACLOperationAlter, "orders", false},
		{nil, write, "totals", true},
		{nil, read, "totals", false},
		{GrowInputs, kmsg.ACLOperationAlter, "orders", true},
		{Move, write, "orders", true},
		{Move, write, "payroll", false},
		{Move, remove, "orders", false},
	} {
		s := &Scope{app: "shop", named: Named{Program: program, Purpose: c.purpose}}
		s.limitTo([]metadata.ACL{allow("ann", write, "shop-")})
		if err := s.Check(client.OnTopics(c.operation, c.topic)...); (err == nil) != c.want {
			t.Errorf("%v: %v", c, err)
		}
	}
}
