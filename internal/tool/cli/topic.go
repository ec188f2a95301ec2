package cli

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/tool/inspect"
)

func topicCreate(c *connection) *cobra.Command {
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
			return c.run(cmd, func(ctx context.Context, s *session) error {
				var topics []client.NewTopic
				for _, name := range names {
					t.Name = name
					topics = append(topics, t)
				}
				if err := s.CreateTopics(ctx, topics...); err != nil {
					return err
				}
				if t.Replication > 0 {
					factors := map[string]int{}
					for _, name := range names {
						factors[name] = int(t.Replication)
					}
					defer s.warnAboutFewReplicas(ctx, factors)
				}
				return s.reportEach("created", "topic", names)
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
	Name       string          `json:"name"`
	ID         string          `json:"id,omitempty"`
	Internal   bool            `json:"internal,omitempty"`
	Protected  bool            `json:"protected,omitempty"`  // only in a description
	Size       *int64          `json:"size_bytes,omitempty"` // counting one replica per partition
	Partitions []partitionJSON `json:"partitions"`
	Config     []settingJSON   `json:"config,omitempty"`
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
		v.ID = base64.RawURLEncoding.EncodeToString(t.ID[:])
	}
	var total int64
	for i, p := range t.Partitions {
		partition := partitionJSON{Partition: int32(i), Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR}
		if size, known := sizes[client.Partition{Topic: t.Name, Partition: int32(i)}]; known {
			partition.Size = &size
			v.Size = &total
			total += size
		}
		v.Partitions = append(v.Partitions, partition)
	}
	return v
}

func topicList(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List topics and the size of their data",
		Long: `List topics. SIZE counts one replica of each partition. It is blank if the brokers do not
report it.`,
		Args: cobra.NoArgs,
		RunE: c.connected(func(ctx context.Context, s *session, _ []string) error {
			topics, err := s.Topics(ctx)
			if err != nil {
				return err
			}
			sizes := inspect.PartitionSizes(inspect.LogDirs(ctx, s.Client, nil))
			views := []topicJSON{}
			for _, name := range slices.Sorted(maps.Keys(topics)) {
				views = append(views, topicView(topics[name], sizes))
			}
			defer s.warnAboutFewReplicas(ctx, replicationFactors(views...))
			return s.print(views, func(w io.Writer) {
				row(w, "TOPIC", "PARTITIONS", "REPLICAS", "SIZE")
				for _, t := range views {
					replicas := 0
					if len(t.Partitions) > 0 {
						replicas = len(t.Partitions[0].Replicas)
					}
					row(w, t.Name, len(t.Partitions), replicas, sizeText(t.Size))
				}
			})
		}),
	}
}

func topicDescribe(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "describe TOPIC",
		Short: "Show a topic's partitions, offsets, sizes and settings",
		Args:  cobra.ExactArgs(1),
		RunE: c.connected(func(ctx context.Context, s *session, args []string) error {
			view, err := s.describeTopic(ctx, args[0])
			if err != nil {
				return err
			}
			defer s.warnAboutFewReplicas(ctx, replicationFactors(*view))
			return s.print(view, func(w io.Writer) { printTopic(w, view) })
		}),
	}
}

func (s *session) describeTopic(ctx context.Context, name string) (*topicJSON, error) {
	t, err := s.topic(ctx, name)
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
		s.warn("%d of %d partitions are unavailable, so their offsets are unknown: `leat cluster brokers` shows why", unknown, len(partitions))
	}
	config, err := s.TopicConfig(ctx, name)
	view.Config = settingViews(config)
	view.Protected = slices.ContainsFunc(config, plantopic.IsProtection)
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
	row(w, "PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "START", "END", "SIZE")
	for _, p := range view.Partitions {
		row(w, p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR, p.Start, p.End, sizeText(p.Size))
	}
	fmt.Fprintln(w)
	row(w, "SETTING", "VALUE")
	for _, s := range view.Config {
		note := ""
		if s.Default {
			note = "(default)"
		}
		row(w, s.Name, s.Value, note)
	}
}

func topicAlter(c *connection) *cobra.Command {
	var (
		settings, remove []string
		factor           int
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
				return c.alter(cmd, client.TopicResource(names[0]), settings, remove)
			}
			if factor < 1 {
				return fmt.Errorf("invalid --replication-factor %d: use 1 or more", factor)
			}
			return c.move(cmd, f, moveGoal{plan: func(p *placement) (movePlan, error) { return p.planFactor(names, factor) }})
		},
	})
	cmd.Flags().StringArrayVar(&settings, "config", nil, "topic setting as `name=value`; may be repeated")
	cmd.Flags().StringArrayVar(&remove, "unset", nil, "reset the setting `name` to its default; may be repeated")
	cmd.Flags().IntVar(&factor, "replication-factor", 0, "new number of replicas")
	for _, name := range []string{"replication-factor", "plan", "at-once", "throttle"} {
		cmd.MarkFlagsMutuallyExclusive("config", name)
		cmd.MarkFlagsMutuallyExclusive("unset", name)
	}
	return cmd
}

func topicDelete(c *connection) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete TOPIC...",
		Short: "Delete topics and all their records",
		Args:  cobra.MinimumNArgs(1),
		RunE: c.connected(func(ctx context.Context, s *session, names []string) error {
			if !yes {
				for _, d := range s.findDatabases(ctx, names...) {
					if err := s.guard(ctx, d, "use --yes to delete it anyway"); err != nil {
						return err
					}
				}
			}
			if err := s.DeleteTopics(ctx, names...); err != nil {
				return err
			}
			return s.reportEach("deleted", "topic", names)
		}),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "delete unprotected topics even if they hold an app's events or a vault's keys")
	return cmd
}
