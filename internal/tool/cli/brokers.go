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

STATE is "up", or "down" for a registered broker that is not in service. It adds "disk failed" if the
broker cannot use a log directory, and "cordoned" if the broker gets no new replicas. PARTITIONS counts
the replicas of the broker, and LEADS the partitions that it leads. DATA is the size of its logs, and
FREE and DISK describe the volumes that hold them. Values that the cluster does not report are blank.`,
		Args: cobra.NoArgs,
		RunE: c.connected(func(ctx context.Context, s *session, _ []string) error {
			brokers, err := s.Brokers(ctx)
			if err != nil {
				return err
			}
			topics, err := s.Topics(ctx)
			if err != nil {
				return err
			}
			views := inspect.Brokers(brokers, topics, inspect.LogDirs(ctx, s.Client, nil))
			return s.print(views, func(w io.Writer) {
				row(w, "BROKER", "ADDRESS", "RACK", "STATE", "PARTITIONS", "LEADS", "DATA", "FREE", "DISK")
				for _, v := range views {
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
