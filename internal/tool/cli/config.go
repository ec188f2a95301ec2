package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/tool/command"
)

func settingViews(entries []client.ConfigEntry) []client.ConfigEntry {
	views := []client.ConfigEntry{}
	for _, e := range entries {
		e.ReadOnly = e.ReadOnly && !metadata.IsLeatSetting(e.Name)
		views = append(views, e)
	}
	return views
}

// parseResource reads the resource at the beginning of args and returns the other arguments.
func parseResource(args []string) (client.Resource, []string, error) {
	switch {
	case len(args) > 0 && args[0] == "brokers":
		return client.BrokersResource(), args[1:], nil
	case len(args) < 2:
		return client.Resource{}, nil, errors.New(`name a resource: "topic NAME", "group ID", "broker ID" or "brokers"`)
	case args[0] == "topic":
		return client.TopicResource(args[1]), args[2:], nil
	case args[0] == "group":
		return client.GroupResource(args[1]), args[2:], nil
	case args[0] == "broker":
		id, err := parseID(args[1])
		return client.BrokerResource(id), args[2:], err
	}
	return client.Resource{}, nil, fmt.Errorf(`unknown resource %q: use "topic NAME", "group ID", "broker ID" or "brokers"`, args[0])
}

func configGet(c *command.Connection) *cobra.Command {
	var changed bool
	cmd := &cobra.Command{
		Use:     "get topic NAME | group ID | broker ID | brokers [SETTING...]",
		Short:   "Show all settings, or only the named ones",
		Example: "  leat config get topic orders retention.ms\n  leat config get broker 1 --changed",
		RunE: func(cmd *cobra.Command, args []string) error {
			resource, names, err := parseResource(args)
			if err != nil {
				return err
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
				entries, err := s.Configs(ctx, resource)
				if err != nil {
					return err
				}
				for _, name := range names {
					if !slices.ContainsFunc(entries, func(e client.ConfigEntry) bool { return e.Name == name }) {
						return fmt.Errorf("%s has no setting %q: omit the names to see all settings", resource, name)
					}
				}
				views := settingViews(slices.DeleteFunc(entries, func(e client.ConfigEntry) bool {
					return (changed && e.Default) || (len(names) > 0 && !slices.Contains(names, e.Name))
				}))
				return s.PrintTable(views, []any{"SETTING", "VALUE", "FROM"}, func(v client.ConfigEntry) []any {
					if v.Sensitive {
						v.Value = "(hidden)"
					}
					if v.ReadOnly {
						v.Source += ", needs a restart to change"
					}
					return []any{v.Name, v.Value, v.Source}
				})
			})
		},
	}
	cmd.Flags().BoolVar(&changed, "changed", false, "show only the settings that are overridden on this resource")
	return cmd
}

func configSet(c *command.Connection, apps Apps) *cobra.Command {
	var remove []string
	cmd := &cobra.Command{
		Use:     "set topic NAME | group ID | broker ID | brokers SETTING=VALUE...",
		Short:   "Change one or more settings atomically",
		Example: "  leat config set topic orders retention.ms=86400000 --unset max.message.bytes",
		RunE: func(cmd *cobra.Command, args []string) error {
			resource, pairs, err := parseResource(args)
			if err != nil {
				return err
			}
			return alterSettings(c, cmd, apps, resource, pairs, remove, false)
		},
	}
	cmd.Flags().StringArrayVar(&remove, "unset", nil, "reset `SETTING` to its default; may be repeated")
	return cmd
}

// parseSettings reads name=value pairs.
func parseSettings(pairs []string) (map[string]string, error) {
	set := make(map[string]string)
	for _, pair := range pairs {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return nil, fmt.Errorf("invalid setting %q: use name=value, for example retention.ms=86400000", pair)
		}
		set[name] = value
	}
	return set, nil
}

// alterSettings applies the name=value settings in pairs, and resets the settings in remove to their defaults. Unless yes
// is set, it refuses settings that would endanger an app's data.
func alterSettings(c *command.Connection, cmd *cobra.Command, apps Apps, resource client.Resource, pairs, remove []string, yes bool) error {
	set, err := parseSettings(pairs)
	if err != nil {
		return err
	}
	if len(set)+len(remove) == 0 {
		return fmt.Errorf("%s: nothing to change: give name=value or --unset name", resource)
	}
	return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
		if topic := resource.Topic(); topic != "" && !yes {
			if err := apps.CheckAlterTopic(ctx, s, topic, set, remove); err != nil {
				return err
			}
		}
		if err := s.AlterConfigs(ctx, resource, set, remove...); err != nil {
			return err
		}
		return s.Report(map[string]any{"resource": resource.String(), "set": set, "unset": append([]string{}, remove...)}, "changed %s", resource)
	})
}
