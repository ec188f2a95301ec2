package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

func groupList(c *command.Connection) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List consumer groups",
		Args:  cobra.NoArgs,
		RunE: c.Connected(func(ctx context.Context, s *command.Session, _ []string) error {
			groups, err := s.Groups(ctx)
			if err := s.CheckListing(ctx, err, "groups", metadata.OffsetsTopic); err != nil {
				return err
			}
			type view struct {
				Group       string `json:"group"`
				State       string `json:"state"`
				Type        string `json:"protocol_type"`
				Coordinator int32  `json:"coordinator"`
			}
			views := []view{}
			for _, g := range groups {
				views = append(views, view{g.Group, g.State, g.ProtocolType, g.Coordinator})
			}
			return s.PrintTable(views, []any{"GROUP", "STATE", "COORDINATOR"}, func(v view) []any {
				return []any{v.Group, v.State, v.Coordinator}
			})
		}),
	}
}

func groupDescribe(c *command.Connection, apps Apps) *cobra.Command {
	return &cobra.Command{
		Use:   "describe GROUP",
		Short: "Show a group's members, committed offsets and lag",
		Long: `Show a group's members, committed offsets and lag.

The list includes partitions that are assigned to a member but have no committed offset yet. Their lag is shown
as "-", because it depends on the consumer's auto.offset.reset setting. The exceptions are empty partitions
and stream apps, whose starting offsets are known.`,
		Args: cobra.ExactArgs(1),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, args []string) error {
			view, err := apps.DescribeGroup(ctx, s, args[0])
			if err != nil {
				return err
			}
			s.WarnOfUnknownLag(view)
			return s.Print(view, func(w io.Writer) { printGroup(w, view) })
		}),
	}
}

func printGroup(w io.Writer, view *inspect.Group) {
	fmt.Fprintf(w, "group %s, %s, coordinator %d\n", printable.String(view.Group), view.State, view.Coordinator)
	if len(view.Members) > 0 {
		fmt.Fprintln(w)
		command.Row(w, "MEMBER", "CLIENT", "HOST", "PARTITIONS")
	}
	for _, m := range view.Members {
		command.Row(w, m.ID, m.ClientID, m.Host, len(m.Partitions))
	}
	if len(view.Offsets) > 0 {
		fmt.Fprintln(w)
		command.Row(w, "TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER")
	}
	note := ""
	for _, o := range view.Offsets {
		command.Row(w, o.Topic, o.Partition, o.Committed, o.End, o.Lag, o.Member)
		if o.Lag == nil && o.End != nil {
			note = "\nThe lag \"-\" is unknown: nothing is committed, and the consumers' settings decide where to begin.\n"
		}
	}
	fmt.Fprint(w, note)
}

func groupDelete(c *command.Connection, apps Apps) *cobra.Command {
	return &cobra.Command{
		Use:   "delete GROUP...",
		Short: "Delete empty groups and their committed offsets",
		Args:  cobra.MinimumNArgs(1),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, groups []string) error {
			if err := apps.CheckDeleteGroups(ctx, s, groups); err != nil {
				return err
			}
			if err := s.DeleteGroups(ctx, groups...); err != nil {
				return err
			}
			return s.ReportEach("deleted", "group", groups)
		}),
	}
}
