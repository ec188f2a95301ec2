package cli

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// aclCommand adds the ACL flags to cmd, and sets it up to parse them, connect, and pass the parsed value to run.
func aclCommand[T any](c *command.Connection, parse func(*command.ACLFlags) (T, error), run func(context.Context, *command.Session, T) error, cmd *cobra.Command) *cobra.Command {
	var f command.ACLFlags
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		parsed, err := parse(&f)
		if err != nil {
			return err
		}
		return c.Run(cmd, func(ctx context.Context, s *command.Session) error { return run(ctx, s, parsed) })
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&f.Principals, "principal", nil, "`USER`, such as User:alice, or 'User:*' for all; may be repeated")
	flags.StringSliceVar(&f.Hosts, "host", nil, "`IP` address of the client, or a range such as 10.0.0.0/8")
	flags.StringSliceVar(&f.Operations, "operation", nil, "`OPERATIONS`, separated by commas: "+command.ACLOperations)
	f.Names = map[string]*[]string{}
	for _, kind := range []string{"topic", "group", "transactional-id"} {
		f.Names[kind] = flags.StringArray(kind, nil, "`NAME` of a "+strings.ReplaceAll(kind, "-", " ")+", or '*' for all; may be repeated")
	}
	flags.BoolVar(&f.Cluster, "cluster", false, "use the cluster as the resource")
	flags.BoolVar(&f.Prefixed, "prefixed", false, "treat the names as prefixes")
	flags.BoolVar(&f.Deny, "deny", false, "work with deny ACLs")
	return cmd
}

func aclAdd(c *command.Connection) *cobra.Command {
	return aclCommand(c, (*command.ACLFlags).ACLs, command.AddACLs, &cobra.Command{
		Use:   "add",
		Short: "Allow or deny operations",
		Long:  "Allow operations, or deny them with --deny. A deny ACL takes precedence over any allow ACL.",
		Example: `  leat acl add --principal User:shop --operation write --topic orders
  leat acl add --principal User:billing --operation read --topic orders --group billing
  leat acl add --principal 'User:*' --deny --operation delete --prefixed --topic audit-`,
	})
}

func aclList(c *command.Connection) *cobra.Command {
	return aclCommand(c, (*command.ACLFlags).Matching, listACLs, &cobra.Command{
		Use:     "list",
		Short:   "List ACLs",
		Long:    "List all ACLs, or only those that match the flags. If you name a resource, the list includes the prefixed\nand wildcard ACLs that apply to it.",
		Example: "  leat acl list\n  leat acl list --topic orders\n  leat acl list --principal User:shop",
	})
}

func listACLs(ctx context.Context, s *command.Session, filters []metadata.ACLFilter) error {
	acls := []metadata.ACL{}
	for _, x := range filters {
		found, err := s.ACLs(ctx, x)
		if err != nil {
			return err
		}
		acls = append(acls, found...)
	}
	return s.PrintACLs("", acls)
}

func aclRemove(c *command.Connection) *cobra.Command {
	return aclCommand(c, (*command.ACLFlags).Exact, removeACLs, &cobra.Command{
		Use:   "remove",
		Short: "Remove ACLs",
		Long: `Remove the ACLs that match the flags. To undo "leat acl add", pass the same flags here. Deny ACLs are
removed only if you pass --deny.`,
		Example: "  leat acl remove --principal User:shop --operation write --topic orders\n  leat acl remove --principal User:shop",
	})
}

func removeACLs(ctx context.Context, s *command.Session, filters []metadata.ACLFilter) error {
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
	return errors.Join(s.PrintACLs("removed:\n", acls), err)
}
