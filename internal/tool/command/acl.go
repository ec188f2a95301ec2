package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// ACLFlags holds the flags of `leat acl`. They describe one ACL for each combination of their values.
// `leat topology acls` describes its permissions in the same way.
type ACLFlags struct {
	Principals, Hosts, Operations []string
	Names                         map[string]*[]string // keyed by resource type
	Cluster, Prefixed, Deny       bool
}

// ACLOperations lists the operations, for help texts and errors.
const ACLOperations = "read, write, create, delete, alter, describe, describe-configs, alter-configs, cluster-action, idempotent-write or all"

// Exact returns filters that match only the ACLs named by the flags.
func (f *ACLFlags) Exact() ([]metadata.ACLFilter, error) {
	return f.filters(kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLPermissionTypeAllow)
}

// Matching returns filters for every ACL that applies to the named resources, including prefixed, wildcard and deny
// ACLs.
func (f *ACLFlags) Matching() ([]metadata.ACLFilter, error) {
	return f.filters(kmsg.ACLResourcePatternTypeMatch, kmsg.ACLPermissionTypeAny)
}

// filters returns one filter for each combination of flag values. An omitted flag matches everything. The pattern and
// permission arguments are defaults, which --prefixed and --deny override.
func (f *ACLFlags) filters(pattern kmsg.ACLResourcePatternType, permission kmsg.ACLPermissionType) ([]metadata.ACLFilter, error) {
	base := metadata.AnyACL
	base.PermissionType = permission
	if f.Deny {
		base.PermissionType = kmsg.ACLPermissionTypeDeny
	}
	var list []metadata.ACLFilter
	resource := func(kind kmsg.ACLResourceType, name string) {
		one := base
		one.ResourceType = kind
		one.ResourceName = &name
		one.ResourcePatternType = pattern
		list = append(list, one)
	}
	if f.Cluster {
		resource(kmsg.ACLResourceTypeCluster, metadata.ClusterResource)
	}
	if f.Prefixed {
		pattern = kmsg.ACLResourcePatternTypePrefixed
		base.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
	}
	for _, flag := range slices.Sorted(maps.Keys(f.Names)) {
		kind, _ := kmsg.ParseACLResourceType(flag)
		for _, name := range *f.Names[flag] {
			resource(kind, name)
		}
	}
	if len(list) == 0 {
		list = append(list, base)
	}
	var err error
	list = combine(list, f.Hosts, func(x *metadata.ACLFilter, host string) { x.Host = &host })
	list = combine(list, f.Principals, func(x *metadata.ACLFilter, principal string) {
		x.Principal = &principal
		if !strings.Contains(principal, ":") {
			err = fmt.Errorf("invalid principal %q: use User:%s", principal, principal)
		}
	})
	list = combine(list, f.Operations, func(x *metadata.ACLFilter, name string) {
		if x.Operation.UnmarshalText([]byte(name)) != nil {
			err = fmt.Errorf("unknown operation %q: use %s", name, ACLOperations)
		}
	})
	return list, err
}

// combine returns the cross product of filters and values. If there are no values, it returns filters unchanged.
func combine(filters []metadata.ACLFilter, values []string, set func(*metadata.ACLFilter, string)) (all []metadata.ACLFilter) {
	if len(values) == 0 {
		return filters
	}
	for _, filter := range filters {
		for _, value := range values {
			set(&filter, value)
			all = append(all, filter)
		}
	}
	return all
}

// ACLs returns the ACLs to add.
func (f *ACLFlags) ACLs() ([]metadata.ACL, error) {
	filters, err := f.Exact()
	if err != nil {
		return nil, err
	}
	var acls []metadata.ACL
	for _, x := range filters {
		if x.Principal == nil || x.ResourceName == nil || x.Operation == kmsg.ACLOperationAny {
			return nil, errors.New("the ACL is incomplete: give --principal, --operation, and one of --topic, --group, --transactional-id and --cluster")
		}
		acl := metadata.ACL{Resource: x.ResourceType, Pattern: x.ResourcePatternType, Name: *x.ResourceName, Principal: *x.Principal,
			Host: *cmp.Or(x.Host, new(metadata.Wildcard)), Operation: x.Operation, Permission: x.PermissionType}
		// Reject host names and a trailing '*'. Brokers would accept them but compare them literally, so the ACL would never
		// match.
		address, _, _ := strings.Cut(acl.Host, "/")
		if _, err := netip.ParseAddr(address); err != nil && acl.Host != metadata.Wildcard {
			return nil, fmt.Errorf("invalid host %q: use an IP address", acl.Host)
		}
		if strings.HasSuffix(acl.Name, "*") && (acl.Name != metadata.Wildcard || f.Prefixed) {
			return nil, fmt.Errorf("invalid name %q: use '*' alone, or --prefixed with a name without '*'", acl.Name)
		}
		acls = append(acls, acl)
	}
	return acls, nil
}

// AddACLs adds ACLs to the cluster, and prints them.
func AddACLs(ctx context.Context, s *Session, acls []metadata.ACL) error {
	request := kmsg.NewPtrCreateACLsRequest()
	for _, a := range acls {
		if err := a.Validate(); err != nil { // check up front, or the cluster would add only the valid ACLs
			return err
		}
		request.Creations = append(request.Creations, kmsg.CreateACLsRequestCreation{ResourceType: a.Resource, ResourceName: a.Name,
			ResourcePatternType: a.Pattern, Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.Permission})
	}
	response, err := request.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	for _, r := range response.Results {
		if err := inspect.AnswerError("add ACLs", r.ErrorCode, r.ErrorMessage); err != nil {
			return err
		}
	}
	return s.PrintACLs("added:\n", acls)
}

// PrintACLs sorts acls in place, and prints them without duplicates.
func (s *Session) PrintACLs(title string, acls []metadata.ACL) error {
	slices.SortFunc(acls, func(a, b metadata.ACL) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Pattern, b.Pattern),
			cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission), cmp.Compare(a.Host, b.Host))
	})
	acls = slices.Compact(acls)
	word := func(v fmt.Stringer) string { return strings.ReplaceAll(strings.ToLower(v.String()), "_", "-") }
	return s.Print(acls, func(w io.Writer) {
		fmt.Fprint(w, title)
		Row(w, "PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "PATTERN", "NAME", "HOST")
		for _, a := range acls {
			Row(w, a.Principal, word(a.Permission), word(a.Operation), word(a.Resource), word(a.Pattern), a.Name, a.Host)
		}
	})
}
