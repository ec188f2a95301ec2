package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/inspect"
)

func groupList(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List consumer groups",
		Args:  cobra.NoArgs,
		RunE: c.connected(func(ctx context.Context, s *session, _ []string) error {
			groups, err := s.Groups(ctx)
			if err := s.checkListing(ctx, err, "groups", metadata.OffsetsTopic); err != nil {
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
			return s.print(views, func(w io.Writer) {
				row(w, "GROUP", "STATE", "COORDINATOR")
				for _, v := range views {
					row(w, v.Group, v.State, v.Coordinator)
				}
			})
		}),
	}
}

func groupDescribe(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "describe GROUP",
		Short: "Show a group's members, committed offsets and lag",
		Long: `Show a group's members, committed offsets and lag.

The list includes partitions that are assigned to a member but have no committed offset yet. Their lag is shown
as "-", because it depends on the consumer's auto.offset.reset setting. The exceptions are empty partitions
and stream apps, whose starting offsets are known.`,
		Args: cobra.ExactArgs(1),
		RunE: c.connected(func(ctx context.Context, s *session, args []string) error {
			view, err := inspect.DescribeGroup(ctx, s.Client, args[0])
			if err != nil {
				return err
			}
			s.warnOfUnknownLag(view)
			return s.print(view, func(w io.Writer) { printGroup(w, view) })
		}),
	}
}

func (s *session) warnOfUnknownLag(group *inspect.Group) {
	if slices.ContainsFunc(group.Offsets, func(o inspect.GroupOffset) bool { return o.End == nil }) {
		s.warn("the lag of %s is unknown in partitions that are unavailable or deleted", group.Group)
	}
}

func printGroup(w io.Writer, view *inspect.Group) {
	fmt.Fprintf(w, "group %s, %s, coordinator %d\n", printable.String(view.Group), view.State, view.Coordinator)
	if len(view.Members) > 0 {
		fmt.Fprintln(w)
		row(w, "MEMBER", "CLIENT", "HOST", "PARTITIONS")
	}
	for _, m := range view.Members {
		row(w, m.ID, m.ClientID, m.Host, len(m.Partitions))
	}
	if len(view.Offsets) > 0 {
		fmt.Fprintln(w)
		row(w, "TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER")
	}
	note := ""
	for _, o := range view.Offsets {
		row(w, o.Topic, o.Partition, o.Committed, o.End, o.Lag, o.Member)
		if o.Lag == nil && o.End != nil {
			note = "\nThe lag \"-\" is unknown: nothing is committed, and the consumers' settings decide where to begin.\n"
		}
	}
	fmt.Fprint(w, note)
}

func groupDelete(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "delete GROUP...",
		Short: "Delete empty groups and their committed offsets",
		Args:  cobra.MinimumNArgs(1),
		RunE: c.connected(func(ctx context.Context, s *session, groups []string) error {
			if err := s.refuseApps(ctx, groups); err != nil {
				return err
			}
			if err := s.DeleteGroups(ctx, groups...); err != nil {
				return err
			}
			return s.reportEach("deleted", "group", groups)
		}),
	}
}
