package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

func topicCreate(c *command.Connection) *cobra.Command {
	var (
		t        client.NewTopic
		settings []string
	)
	cmd := &cobra.Command{
		Use:     "create TOPIC...",
		Short:   "Create topics",
		Example: "  leat topic create orders --partitions 6 --config retention.ms=86400000 --config cleanup.policy=delete",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, names []string) (err error) {
			t.Config, err = parseSettings(settings)
			if err != nil {
				return err
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
				var topics []client.NewTopic
				factors := map[string]int{}
				for _, name := range names {
					t.Name = name
					topics = append(topics, t)
					factors[name] = int(t.Replication)
				}
				if err := s.CreateTopics(ctx, topics...); err != nil {
					return err
				}
				if t.Replication > 0 {
					defer warnAboutFewReplicas(ctx, s, factors)
				}
				return s.ReportEach("created", "topic", names)
			})
		},
	}
	cmd.Flags().Int32Var(&t.Partitions, "partitions", -1, "number of partitions; -1 uses the cluster's default")
	cmd.Flags().Int16Var(&t.Replication, "replication-factor", -1, "number of replicas; -1 uses the cluster's default")
	cmd.Flags().StringArrayVar(&settings, "config", nil, "topic setting as `name=value`; may be repeated")
	return cmd
}

// topicJSON is a topic in JSON output.
type topicJSON struct {
	Name       string               `json:"name"`
	ID         string               `json:"id,omitempty"`
	Internal   bool                 `json:"internal,omitempty"`
	Protected  bool                 `json:"protected,omitempty"`  // only in a description
	Size       *int64               `json:"size_bytes,omitempty"` // counting one replica per partition
	Partitions []partitionJSON      `json:"partitions"`
	Config     []client.ConfigEntry `json:"config,omitempty"`
}

type partitionJSON struct {
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"`
	LeaderEpoch int32   `json:"leader_epoch"`
	Replicas    []int32 `json:"replicas"`
	ISR         []int32 `json:"isr"`
	Start       *int64  `json:"start,omitempty"`
	End         *int64  `json:"end,omitempty"`
	Size        *int64  `json:"size_bytes,omitempty"`
}

// topicView describes a topic. Size is left nil for partitions that are missing from sizes.
func topicView(t *client.Topic, sizes map[client.Partition]int64) topicJSON {
	v := topicJSON{Name: t.Name, Internal: t.Internal, Partitions: []partitionJSON{}}
	if t.ID != [16]byte{} {
		v.ID = metadata.UUID(t.ID).String()
	}
	for i, p := range t.Partitions {
		partition := partitionJSON{Partition: int32(i), Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR}
		if size, known := sizes[client.Partition{Topic: t.Name, Partition: int32(i)}]; known {
			partition.Size = &size
			inspect.Add(&v.Size, &size)
		}
		v.Partitions = append(v.Partitions, partition)
	}
	return v
}

func topicList(c *command.Connection, apps Apps) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List topics and the size of their data",
		Long: `List topics. SIZE counts one replica of each partition. It is blank if the brokers do not
report it.

On a terminal, the topics that Leat has created for a stream app or an entity share one line. Files,
pipes and --json receive every topic.`,
		Args: cobra.NoArgs,
		RunE: c.Connected(func(ctx context.Context, s *command.Session, _ []string) error {
			topics, err := s.Topics(ctx)
			if err != nil {
				return err
			}
			var owners map[string]inspect.Owner
			if !all && !s.JSON && command.IsTerminal(s.Out) {
				if owners, err = apps.TopicOwners(ctx, s); err != nil {
					s.Warn("some apps' topics are listed separately, because their plans can't be read: %v", err)
				}
			}
			return listTopics(ctx, s, topics, owners)
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "list each topic of an app or an entity, even on a terminal")
	return cmd
}

// listTopics prints topics, with one line for those that have the same owner.
func listTopics(ctx context.Context, s *command.Session, topics map[string]*client.Topic, owners map[string]inspect.Owner) error {
	sizes := inspect.PartitionSizes(inspect.LogDirs(ctx, s.Client, nil))
	views := []topicJSON{}
	var rows []inspect.TopicRow
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		views = append(views, topicView(topics[name], sizes))
		row := inspect.NewTopicRow(topics[name], sizes)
		row.Owner = owners[name]
		rows = append(rows, row)
	}
	defer warnAboutFewReplicas(ctx, s, replicationFactors(views...))
	return s.Print(views, func(w io.Writer) {
		command.Row(w, "TOPIC", "PARTITIONS", "REPLICAS", "SIZE")
		hint := ""
		for _, row := range inspect.FoldTopics(rows) {
			command.Row(w, rowName(row), row.Count, row.Replication, sizeText(row.Size))
			if row.Summed > 0 {
				hint = "\n--all lists each topic of an app or an entity.\n"
			}
		}
		fmt.Fprint(w, hint)
	})
}

func rowName(row inspect.TopicRow) string {
	switch {
	case row.Entity != "":
		return fmt.Sprintf("entity %s (%s)", row.Entity, english.Plural(row.Summed, "topic", ""))
	case row.App != "":
		return fmt.Sprintf("app %s (%s)", row.App, english.Plural(row.Summed, "internal topic", ""))
	}
	return row.Topic
}

func topicDescribe(c *command.Connection) *cobra.Command {
	return &cobra.Command{
		Use:   "describe TOPIC",
		Short: "Show a topic's partitions, offsets, sizes and settings",
		Args:  cobra.ExactArgs(1),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, args []string) error {
			view, err := describeTopic(ctx, s, args[0])
			if err != nil {
				return err
			}
			defer warnAboutFewReplicas(ctx, s, replicationFactors(*view))
			return s.Print(view, func(w io.Writer) { printTopic(w, view) })
		}),
	}
}

func describeTopic(ctx context.Context, s *command.Session, name string) (*topicJSON, error) {
	t, err := lookUpTopic(ctx, s, name)
	if err != nil {
		return nil, err
	}
	partitions := t.All()
	view := topicView(t, inspect.PartitionSizes(inspect.LogDirs(ctx, s.Client, partitions)))
	starts, ends, err := inspect.KnownBounds(ctx, s.Client, inspect.Available(s.Client, t), false)
	if err != nil {
		return nil, err
	}
	for p, end := range ends {
		view.Partitions[p.Partition].Start = new(starts[p])
		view.Partitions[p.Partition].End = new(end)
	}
	if unknown := len(partitions) - len(ends); unknown > 0 {
		s.Warn("%d of %d partitions are unavailable, so their offsets are unknown: `leat cluster brokers` shows why", unknown, len(partitions))
	}
	config, err := s.TopicConfig(ctx, name)
	view.Config = settingViews(config)
	view.Protected = inspect.IsProtected(config)
	return &view, err
}

func printTopic(w io.Writer, view *topicJSON) {
	fmt.Fprintf(w, "topic %s", view.Name)
	if view.ID != "" {
		fmt.Fprintf(w, ", id %s", view.ID)
	}
	if view.Size != nil {
		fmt.Fprintf(w, ", %s", sizeText(view.Size))
	}
	if view.Protected {
		fmt.Fprint(w, ", protected")
	}
	fmt.Fprint(w, "\n\n")
	command.Row(w, "PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "START", "END", "SIZE")
	for _, p := range view.Partitions {
		command.Row(w, p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR, p.Start, p.End, sizeText(p.Size))
	}
	fmt.Fprintln(w)
	command.Row(w, "SETTING", "VALUE")
	for _, s := range view.Config {
		note := ""
		if s.Default {
			note = "(default)"
		}
		command.Row(w, s.Name, s.Value, note)
	}
}

func topicAlter(c *command.Connection, apps Apps) *cobra.Command {
	var (
		settings, remove []string
		factor           int
		yes              bool
		f                moveFlags
	)
	cmd := f.addTo(&cobra.Command{
		Use:   "alter TOPIC...",
		Short: "Change a topic's settings or its replication factor",
		Long: `Change a topic's settings. The changes are applied atomically.

With --replication-factor, add or remove replicas of one or more topics instead. The topics stay available.` + moveHelp,
		Example: `  leat topic alter orders --config retention.ms=86400000 --unset max.message.bytes
  leat topic alter orders __consumer_offsets --replication-factor 3`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, names []string) error {
			if !cmd.Flags().Changed("replication-factor") {
				if len(names) > 1 {
					return errors.New("settings can only be changed for one topic at a time: run the command for each topic")
				}
				return alterSettings(c, cmd, apps, client.TopicResource(names[0]), settings, remove, yes)
			}
			if factor < 1 {
				return fmt.Errorf("invalid --replication-factor %d: use 1 or more", factor)
			}
			return moveReplicas(c, cmd, f, moveGoal{plan: func(p *placement) (movePlan, error) { return p.planFactor(names, factor) }})
		},
	})
	cmd.Flags().StringArrayVar(&settings, "config", nil, "topic setting as `name=value`; may be repeated")
	cmd.Flags().StringArrayVar(&remove, "unset", nil, "reset the setting `name` to its default; may be repeated")
	cmd.Flags().BoolVar(&yes, "yes", false, "change an unprotected topic even if that endangers an app's events or a vault's keys")
	cmd.Flags().IntVar(&factor, "replication-factor", 0, "new number of replicas")
	for _, name := range []string{"replication-factor", "plan", "at-once", "throttle"} {
		cmd.MarkFlagsMutuallyExclusive("config", name)
		cmd.MarkFlagsMutuallyExclusive("unset", name)
	}
	return cmd
}

func topicDelete(c *command.Connection, apps Apps) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete TOPIC...",
		Short: "Delete topics and all their records",
		Args:  cobra.MinimumNArgs(1),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, names []string) error {
			if !yes {
				if err := apps.CheckDeleteTopics(ctx, s, names); err != nil {
					return err
				}
			}
			if err := s.DeleteTopics(ctx, names...); err != nil {
				return err
			}
			return s.ReportEach("deleted", "topic", names)
		}),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "delete unprotected topics even if they hold an app's events or a vault's keys")
	return cmd
}

func topicAddPartitions(c *command.Connection, apps Apps) *cobra.Command {
	var (
		total int
		yes   bool
	)
	cmd := &cobra.Command{
		Use:   "add-partitions TOPIC...",
		Short: "Add partitions to topics",
		Long: `Add partitions to topics. Existing records stay where they are, but new records with the same key may go
to a different partition.

Stream apps pick up new input partitions automatically. However, an app whose state is partitioned by the
topic will stop until you run its program with --rescale to move the state. The command warns about such
apps and asks for confirmation first.`,
		Example: "  leat topic add-partitions orders --total 12",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, names []string) error {
			if total < 1 {
				return fmt.Errorf("invalid --total %d: give the number of partitions that the topic will have", total)
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
				if err := apps.CheckAddPartitions(ctx, s, names, total, yes); err != nil {
					return err
				}
				if err := s.AddPartitions(ctx, total, names...); err != nil {
					return err
				}
				return s.Print(map[string]any{"topics": names, "partitions": total}, func(w io.Writer) {
					for _, name := range names {
						fmt.Fprintf(w, "topic %s has %d partitions\n", name, total)
					}
				})
			})
		},
	}
	cmd.Flags().IntVar(&total, "total", 0, "number of partitions that the topic will have")
	cmd.Flags().BoolVar(&yes, "yes", false, "don't ask for confirmation, even if an app's state is partitioned by one of the topics")
	return cmd
}
