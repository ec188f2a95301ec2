package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

func clusterBrokers(c *command.Connection) *cobra.Command {
	return &cobra.Command{
		Use:   "brokers",
		Short: "List the brokers, with their address, rack, state, partitions and disk",
		Long: `List the brokers in a Leat or Apache Kafka cluster.

STATE is "up", "down" (registered but not in service) or "unreachable" (in service but not responding).
It may be followed by "disk full" (the broker refuses writes), "disk failed" (a log directory is unusable)
or "cordoned" (no new replicas are placed on the broker).

PARTITIONS is the number of replicas on the broker, and LEADS is the number of partitions it leads. DATA is
the size of its logs. FREE and DISK are the free and total space on its log volumes. Values that the cluster
doesn't report are left blank.

After the table, the command prints the state of the backup, if there is one. It also prints any cluster
problems, and how to fix them. Both go to standard error.`,
		Args: cobra.NoArgs,
		RunE: c.Connected(func(ctx context.Context, s *command.Session, _ []string) error {
			topics, err := s.Topics(ctx)
			if err != nil {
				return err
			}
			cluster, err := inspect.DescribeCluster(ctx, s.Client, topics)
			if err != nil {
				return err
			}
			if !s.JSON {
				defer printProblems(s, cluster.Problems()...)
				defer printBackup(s, cluster.Backup())
			}
			headings := []any{"BROKER", "ADDRESS", "RACK", "STATE", "PARTITIONS", "LEADS", "DATA", "FREE", "DISK"}
			return s.PrintTable(cluster.Brokers, headings, func(v *inspect.Broker) []any {
				data, free, disk := v.Sizes()
				return []any{v.ID, v.Address, v.Rack, v.State, v.Partitions, v.Leads, sizeText(data), sizeText(free), sizeText(disk)}
			})
		}),
	}
}

// printBackup writes a summary of the backup to standard error. b may be nil.
func printBackup(s *command.Session, b *inspect.Backup) {
	if b == nil {
		return
	}
	summary := "no restorable time is known yet"
	if age, ok := b.Age(); ok {
		summary = fmt.Sprintf("%v old, %s, restorable from %s", age.Round(time.Second), sizeText(&b.Bytes), inspect.BackupTime(b.Oldest))
	}
	fmt.Fprintf(s.Cmd.ErrOrStderr(), "\nbackup %s: %s\n", b.URL, summary)
}

// sizeText formats a byte count, as in "1.5 GiB". It returns "" if bytes is nil.
func sizeText(bytes *int64) string {
	if bytes == nil {
		return ""
	}
	return humanize.IBytes(uint64(*bytes))
}

// printProblems writes problems to standard error, so that scripts can still parse standard output.
func printProblems(s *command.Session, problems ...inspect.Problem) {
	out := s.Cmd.ErrOrStderr()
	for _, p := range problems {
		fmt.Fprintf(out, "\n%s: %s\n", p.Severity, printable.String(p.Title))
		if p.Detail != "" {
			fmt.Fprintln(out, " ", printable.String(p.Detail))
		}
		fmt.Fprintln(out, " ", printable.String(p.Action))
	}
}
