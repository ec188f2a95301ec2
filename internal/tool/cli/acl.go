package cli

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

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// aclFlags holds the flags of `leat acl`. They describe one ACL for each combination of their values.
type aclFlags struct {
	principals, hosts, operations []string
	names                         map[string]*[]string // keyed by resource type
	cluster, prefixed, deny       bool
}

const aclOperations = "read, write, create, delete, alter, describe, describe-configs, alter-configs, cluster-action, idempotent-write or all"

// aclCommand adds the ACL flags to cmd, and sets it up to parse them, connect, and pass the parsed value to run.
func aclCommand[T any](c *connection, parse func(*aclFlags) (T, error), run func(*session, context.Context, T) error, cmd *cobra.Command) *cobra.Command {
	var f aclFlags
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		parsed, err := parse(&f)
		if err != nil {
			return err
		}
		return c.run(cmd, func(ctx context.Context, s *session) error { return run(s, ctx, parsed) })
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&f.principals, "principal", nil, "`USER`, such as User:alice, or 'User:*' for all; may be repeated")
	flags.StringSliceVar(&f.hosts, "host", nil, "`IP` address of the client, or a range such as 10.0.0.0/8")
	flags.StringSliceVar(&f.operations, "operation", nil, "`OPERATIONS`, separated by commas: "+aclOperations)
	f.names = map[string]*[]string{}
	for _, kind := range []string{"topic", "group", "transactional-id"} {
		f.names[kind] = flags.StringArray(kind, nil, "`NAME` of a "+strings.ReplaceAll(kind, "-", " ")+", or '*' for all; may be repeated")
	}
	flags.BoolVar(&f.cluster, "cluster", false, "use the cluster as the resource")
	flags.BoolVar(&f.prefixed, "prefixed", false, "treat the names as prefixes")
	flags.BoolVar(&f.deny, "deny", false, "work with deny ACLs")
	return cmd
}

// exact returns filters that match only the ACLs named by the flags.
func (f *aclFlags) exact() ([]metadata.ACLFilter, error) {
	return f.filters(kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLPermissionTypeAllow)
}

// matching returns filters for every ACL that applies to the named resources, including prefixed, wildcard and deny
// ACLs.
func (f *aclFlags) matching() ([]metadata.ACLFilter, error) {
	return f.filters(kmsg.ACLResourcePatternTypeMatch, kmsg.ACLPermissionTypeAny)
}

// filters returns one filter for each combination of flag values. An omitted flag matches everything. The pattern and
// permission arguments are defaults, which --prefixed and --deny override.
func (f *aclFlags) filters(pattern kmsg.ACLResourcePatternType, permission kmsg.ACLPermissionType) ([]metadata.ACLFilter, error) {
	base := metadata.ACLFilter{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: permission}
	if f.deny {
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
	if f.cluster {
		resource(kmsg.ACLResourceTypeCluster, metadata.ClusterResource)
	}
	if f.prefixed {
		pattern = kmsg.ACLResourcePatternTypePrefixed
		base.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
	}
	for _, flag := range slices.Sorted(maps.Keys(f.names)) {
		kind, _ := kmsg.ParseACLResourceType(flag)
		for _, name := range *f.names[flag] {
			resource(kind, name)
		}
	}
	if len(list) == 0 {
		list = append(list, base)
	}
	var err error
	list = combine(list, f.hosts, func(x *metadata.ACLFilter, host string) { x.Host = &host })
	list = combine(list, f.principals, func(x *metadata.ACLFilter, principal string) {
		x.Principal = &principal
		if !strings.Contains(principal, ":") {
			err = fmt.Errorf("invalid principal %q: use User:%s", principal, principal)
		}
	})
	list = combine(list, f.operations, func(x *metadata.ACLFilter, name string) {
		if x.Operation.UnmarshalText([]byte(name)) != nil {
			err = fmt.Errorf("unknown operation %q: use %s", name, aclOperations)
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

// acls returns the ACLs to add.
func (f *aclFlags) acls() ([]metadata.ACL, error) {
	filters, err := f.exact()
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
		if strings.HasSuffix(acl.Name, "*") && (acl.Name != metadata.Wildcard || f.prefixed) {
			return nil, fmt.Errorf("invalid name %q: use '*' alone, or --prefixed with a name without '*'", acl.Name)
		}
		acls = append(acls, acl)
	}
	return acls, nil
}

func aclAdd(c *connection) *cobra.Command {
	return aclCommand(c, (*aclFlags).acls, (*session).addACLs, &cobra.Command{
		Use:   "add",
		Short: "Allow or deny operations",
		Long:  "Allow operations, or deny them with --deny. A deny ACL takes precedence over any allow ACL.",
		Example: `  leat acl add --principal User:shop --operation write --topic orders
  leat acl add --principal User:billing --operation read --topic orders --group billing
  leat acl add --principal 'User:*' --deny --operation delete --prefixed --topic audit-`,
	})
}

func (s *session) addACLs(ctx context.Context, acls []metadata.ACL) error {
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
	return s.printACLs("added:\n", acls)
}

func aclList(c *connection) *cobra.Command {
	return aclCommand(c, (*aclFlags).matching, (*session).listACLs, &cobra.Command{
		Use:     "list",
		Short:   "List ACLs",
		Long:    "List all ACLs, or only those that match the flags. If you name a resource, the list includes the prefixed\nand wildcard ACLs that apply to it.",
		Example: "  leat acl list\n  leat acl list --topic orders\n  leat acl list --principal User:shop",
	})
}

func (s *session) listACLs(ctx context.Context, filters []metadata.ACLFilter) error {
	acls := []metadata.ACL{}
	for _, x := range filters {
		request := kmsg.DescribeACLsRequest{ResourceType: x.ResourceType, ResourceName: x.ResourceName, ResourcePatternType: x.ResourcePatternType,
			Principal: x.Principal, Host: x.Host, Operation: x.Operation, PermissionType: x.PermissionType}
		response, err := request.RequestWith(ctx, s)
		if err == nil {
			err = inspect.AnswerError("list ACLs", response.ErrorCode, response.ErrorMessage)
		}
		if err != nil {
			return err
		}
		for _, r := range response.Resources {
			for _, a := range r.ACLs {
				acls = append(acls, metadata.ACL{Resource: r.ResourceType, Pattern: r.ResourcePatternType, Name: r.ResourceName,
					Principal: a.Principal, Host: a.Host, Operation: a.Operation, Permission: a.PermissionType})
			}
		}
	}
	return s.printACLs("", acls)
}

func aclRemove(c *connection) *cobra.Command {
	return aclCommand(c, (*aclFlags).exact, (*session).removeACLs, &cobra.Command{
		Use:   "remove",
		Short: "Remove ACLs",
		Long: `Remove the ACLs that match the flags. To undo "leat acl add", pass the same flags here. Deny ACLs are
removed only if you pass --deny.`,
		Example: "  leat acl remove --principal User:shop --operation write --topic orders\n  leat acl remove --principal User:shop",
	})
}

func (s *session) removeACLs(ctx context.Context, filters []metadata.ACLFilter) error {
	request := kmsg.NewPtrDeleteACLsRequest()
	for _, x := range filters {
		if x.Principal == nil && x.ResourceName == nil {
			return errors.New("this would remove the ACLs of all users and resources: give --principal or a resource")
		}
		request.Filters = append(request.Filters, kmsg.DeleteACLsRequestFilter(x))
	}
	response, err := request.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	var acls []metadata.ACL
	for _, r := range response.Results {
		err = cmp.Or(err, inspect.AnswerError("remove ACLs", r.ErrorCode, r.ErrorMessage))
		for _, a := range r.MatchingACLs {
			err = cmp.Or(err, inspect.AnswerError("remove an ACL", a.ErrorCode, a.ErrorMessage))
			if a.ErrorCode == 0 {
				acls = append(acls, metadata.DeletedACL(&a))
			}
		}
	}
	if len(acls) == 0 {
		return cmp.Or(err, errors.New("no ACL matches: `leat acl list` shows all ACLs"))
	}
	return errors.Join(s.printACLs("removed:\n", acls), err)
}

func (s *session) printACLs(title string, acls []metadata.ACL) error {
	slices.SortFunc(acls, func(a, b metadata.ACL) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Pattern, b.Pattern),
			cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission), cmp.Compare(a.Host, b.Host))
	})
	acls = slices.Compact(acls)
	word := func(v fmt.Stringer) string { return strings.ReplaceAll(strings.ToLower(v.String()), "_", "-") }
	return s.print(acls, func(w io.Writer) {
		fmt.Fprint(w, title)
		row(w, "PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "PATTERN", "NAME", "HOST")
		for _, a := range acls {
			row(w, a.Principal, word(a.Permission), word(a.Operation), word(a.Resource), word(a.Pattern), a.Name, a.Host)
		}
	})
}
