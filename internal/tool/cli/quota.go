package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// withEntityFlags adds the flags that select which clients a quota applies to.
func withEntityFlags(cmd *cobra.Command, e *metadata.QuotaEntity) *cobra.Command {
	for kind, noun := range map[string]string{metadata.UserEntity: "user", metadata.ClientIDEntity: "client id", metadata.IPEntity: "IP address"} {
		cmd.Flags().StringVar(&e.Part(kind).Name, kind, "", "select this "+noun)
		cmd.Flags().BoolVar(&e.Part(kind).Default, "default-"+kind, false, "select each "+noun+" that has no quota of its own")
		cmd.MarkFlagsMutuallyExclusive(kind, "default-"+kind)
	}
	// Unlike ACLs, quotas name users without the "User:" prefix.
	cmd.PreRun = func(*cobra.Command, []string) { e.User.Name = strings.TrimPrefix(e.User.Name, "User:") }
	return cmd
}

func quotaSet(c *command.Connection) *cobra.Command {
	var entity metadata.QuotaEntity
	return withEntityFlags(&cobra.Command{
		Use:   "set QUOTA=RATE...",
		Short: "Set quotas",
		Long: `Set quotas. Each is a rate per second on each broker.

  producer_byte_rate        bytes that a user or client id writes
  consumer_byte_rate        bytes that a user or client id reads
  request_percentage        percent of one CPU for the requests of a user or client id
  controller_mutation_rate  partitions that a user or client id creates and deletes
  connection_creation_rate  connections that an IP address opens`,
		Example: `  leat quota set --user shop producer_byte_rate=10MiB
  leat quota set --default-user consumer_byte_rate=50MiB controller_mutation_rate=10
  leat quota set --default-ip connection_creation_rate=100`,
		Args: cobra.MinimumNArgs(1),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, args []string) error {
			var ops []kmsg.AlterClientQuotasRequestEntryOp
			for _, arg := range args {
				key, text, _ := strings.Cut(arg, "=")
				rate, err := strconv.ParseFloat(text, 64)
				if err != nil {
					bytes, err := humanize.ParseBytes(text)
					if err != nil {
						return fmt.Errorf("invalid quota %q: use QUOTA=RATE, such as producer_byte_rate=10MiB", arg)
					}
					rate = float64(bytes)
				}
				ops = append(ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: rate})
			}
			return alterQuotas(ctx, s, entity, ops, "set", args)
		}),
	}, &entity)
}

func quotaRemove(c *command.Connection) *cobra.Command {
	var entity metadata.QuotaEntity
	return withEntityFlags(&cobra.Command{
		Use:     "remove QUOTA...",
		Short:   "Remove quotas",
		Example: "  leat quota remove --user shop producer_byte_rate",
		Args:    cobra.MinimumNArgs(1),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, args []string) error {
			var ops []kmsg.AlterClientQuotasRequestEntryOp
			for _, key := range args {
				ops = append(ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: true})
			}
			return alterQuotas(ctx, s, entity, ops, "removed", args)
		}),
	}, &entity)
}

func alterQuotas(ctx context.Context, s *command.Session, entity metadata.QuotaEntity, ops []kmsg.AlterClientQuotasRequestEntryOp, did string, args []string) error {
	entry := kmsg.AlterClientQuotasRequestEntry{Ops: ops}
	for kind, name := range entity.Parts {
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: name})
	}
	if len(entry.Entity) == 0 {
		return errors.New("no clients are selected: give --user, --client-id, --ip, or a default such as --default-user")
	}
	request := kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
	if _, err := inspect.Ask(ctx, s, "change quotas", &request); err != nil {
		return err
	}
	return s.Report(map[string]any{"entity": entity, did: args}, "%s %s for %s", did, strings.Join(args, ", "), entity)
}

// quotaJSON is a quota in JSON output.
type quotaJSON struct {
	Entity metadata.QuotaEntity `json:"entity"`
	Quota  string               `json:"quota"`
	Rate   float64              `json:"rate"`
}

func quotaList(c *command.Connection) *cobra.Command {
	var wanted metadata.QuotaEntity
	return withEntityFlags(&cobra.Command{
		Use:   "list",
		Short: "List all quotas, or those that match the flags",
		Args:  cobra.NoArgs,
		RunE: c.Connected(func(ctx context.Context, s *command.Session, _ []string) error {
			var request kmsg.DescribeClientQuotasRequest
			for kind, name := range wanted.Parts {
				component := kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, Match: name}
				if name == nil {
					component.MatchType = kmsg.QuotasMatchTypeDefault
				}
				request.Components = append(request.Components, component)
			}
			response, err := inspect.Ask(ctx, s, "list quotas", &request)
			if err != nil {
				return err
			}
			views := []quotaJSON{}
			for _, entry := range response.(*kmsg.DescribeClientQuotasResponse).Entries {
				var entity metadata.QuotaEntity
				for _, e := range entry.Entity {
					if part := entity.Part(e.Type); part != nil {
						*part = metadata.QuotaName{Name: *cmp.Or(e.Name, new("")), Default: e.Name == nil}
					}
				}
				for _, v := range entry.Values {
					views = append(views, quotaJSON{entity, v.Key, v.Value})
				}
			}
			slices.SortFunc(views, func(a, b quotaJSON) int {
				return cmp.Or(cmp.Compare(a.Entity.String(), b.Entity.String()), cmp.Compare(a.Quota, b.Quota))
			})
			return s.PrintTable(views, []any{"CLIENTS", "QUOTA", "PER SECOND"}, func(v quotaJSON) []any {
				return []any{v.Entity.String(), v.Quota, strconv.FormatFloat(v.Rate, 'f', -1, 64)}
			})
		}),
	}, &wanted)
}
