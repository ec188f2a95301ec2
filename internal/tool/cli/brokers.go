package cli

import (
	"context"
	"io"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/tool/inspect"
)

func clusterBrokers(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "brokers",
		Short: "List the brokers, with their address, rack, state, partitions and disk",
		Long: `List the brokers of a Leat or Apache Kafka cluster.

STATE is "up", "down" for a registered broker that is not in service, or "unreachable" for one that should
be in service but doesn't answer. It adds "disk full" if the broker refuses writes, "disk failed" if the
broker cannot use a log directory, and "cordoned" if the broker gets no new replicas. PARTITIONS counts
the replicas of the broker, and LEADS the partitions that it leads. DATA is the size of its logs, and
FREE and DISK describe the volumes that hold them. Values that the cluster does not report are blank.

After the table, the command writes the cluster's problems and their remedies to the standard error.`,
		Args: cobra.NoArgs,
		RunE: c.connected(func(ctx context.Context, s *session, _ []string) error {
			topics, err := s.Topics(ctx)
			if err != nil {
				return err
			}
			cluster, err := inspect.DescribeCluster(ctx, s.Client, topics)
			if err != nil {
				return err
			}
			if !s.json {
				defer s.printProblems(cluster.Problems()...)
			}
			return s.print(cluster.Brokers, func(w io.Writer) {
				row(w, "BROKER", "ADDRESS", "RACK", "STATE", "PARTITIONS", "LEADS", "DATA", "FREE", "DISK")
				for _, v := range cluster.Brokers {
					data, free, disk := v.Sizes()
					row(w, v.ID, v.Address, v.Rack, v.State, v.Partitions, v.Leads, sizeText(data), sizeText(free), sizeText(disk))
				}
			})
		}),
	}
}

// sizeText formats a number of bytes, as in "1.5 GiB"; "" for nil.
func sizeText(bytes *int64) string {
	if bytes == nil {
		return ""
	}
	return humanize.IBytes(uint64(*bytes))
}
