package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/tool/command"
)

// watchedChange is a change in JSON output.
type watchedChange struct {
	Offset int64           `json:"offset"`
	Epoch  int32           `json:"epoch"`
	Time   time.Time       `json:"time"`
	Change json.RawMessage `json:"change"`
}

func clusterWatch(c *command.Connection) *cobra.Command {
	from := "end"
	limit := 0
	cmd := &cobra.Command{
		Use:   "watch",
		Short: "Print changes to topics, partitions, brokers and settings as they happen",
		Long: `Print each change to the cluster's metadata as it is committed: topics, partition leaders, in-sync replicas,
brokers and settings. The changes are read from the __cluster_metadata topic. With --json, each line is an
object, as described in docs/reference/metadata.md. If the broker fails, the command switches to another one.

The metadata log starts at the last checkpoint, so older changes aren't available.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 0 {
				return fmt.Errorf("invalid --count %d: use a positive number, or 0 for no limit", limit)
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
				begin, _, err := findPositions(ctx, s, []client.Partition{{Topic: metadata.ClusterTopic}}, from, false)
				if err != nil {
					return err
				}
				left := limit
				return s.Read(ctx, client.FetcherConfig{}, client.ResetFail, begin, func(_ client.Partition, records *client.Records) error {
					for i := range records.Records {
						changes, err := changesOf(records, i)
						if err != nil {
							return err
						}
						for _, change := range changes {
							if err := printChange(s, change); err != nil {
								return err
							}
							left--
							if left == 0 {
								return io.EOF
							}
						}
					}
					return nil
				})
			})
		},
	}
	cmd.Flags().StringVar(&from, "from", from, "where to begin: start, end, an `OFFSET`, or -N for the last N records")
	cmd.Flags().IntVar(&limit, "count", 0, "exit after this many changes; 0 means no limit")
	return cmd
}

// changesOf returns the changes in record i.
func changesOf(records *client.Records, i int) (changes []watchedChange, err error) {
	r := &records.Records[i]
	var entry struct {
		Changes []json.RawMessage `json:"changes"`
	}
	if err := json.Unmarshal(r.Value, &entry); err != nil {
		return nil, fmt.Errorf("invalid record at offset %d of %s: %w", r.Offset, metadata.ClusterTopic, err)
	}
	for _, change := range entry.Changes {
		changes = append(changes, watchedChange{r.Offset, records.LeaderEpoch, time.UnixMilli(r.Timestamp).UTC(), change})
	}
	return changes, nil
}

func printChange(s *command.Session, c watchedChange) error {
	if s.JSON {
		return json.NewEncoder(s.Out).Encode(c)
	}
	_, err := fmt.Fprintf(s.Out, "%d  %s  %s\n", c.Offset, c.Time.Format(time.RFC3339Nano), sentence(c.Change))
	return err
}

// sentence formats a change as its type, followed by its other fields as name=value in their original order.
func sentence(change json.RawMessage) string {
	d := json.NewDecoder(strings.NewReader(string(change)))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return string(change)
	}
	var words []string
	for d.More() {
		name, err := d.Token()
		if err != nil {
			return string(change)
		}
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return string(change)
		}
		text := strings.Trim(string(value), `"`)
		if name == "type" {
			words = append([]string{text}, words...)
		} else {
			words = append(words, fmt.Sprintf("%s=%s", name, text))
		}
	}
	return strings.Join(words, " ")
}
