package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/broker/offline"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// timeRangeJSON is a series of restorable instants without a long pause.
type timeRangeJSON struct {
	From     time.Time `json:"from"`
	To       time.Time `json:"to"`
	Instants int       `json:"instants"`
}

type backupJSON struct {
	Cluster string          `json:"cluster_id"`
	Ranges  []timeRangeJSON `json:"ranges"`
	Damage  string          `json:"damage,omitempty"`
}

type backupPointJSON struct {
	Time   time.Time         `json:"time"`
	Topics []backupTopicJSON `json:"topics"`
}

type backupTopicJSON struct {
	Name       string `json:"name"`
	Partitions int32  `json:"partitions"`
	Offsets    int64  `json:"offsets"`
	Size       int64  `json:"size_bytes"`
}

func backupInit(*command.Connection) *cobra.Command {
	var cluster string
	cmd := &cobra.Command{
		Use:   "init URL --cluster=ID",
		Short: "Begin a new backup for a cluster that has had one before",
		Long: `Begin a new backup at URL, which must be unused. The cluster will write to it once its nodes run with
--backup URL. For a directory, run the command as the brokers' user.

A cluster begins its first backup by itself. After that, it takes an empty location for a failed mount,
and waits for its backup to return.`,
		Example: "  leat backup init s3://backups/shop-2 --cluster=5L6g3nShT-eMCtK--X86sw",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := offline.InitBackup(cmd.Context(), args[0], cluster); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "began an empty backup for cluster %s\n", cluster)
			return err
		},
	}
	cmd.Flags().StringVar(&cluster, "cluster", "", "the `ID` of the cluster that will write the backup")
	return cmd
}

func backupList(c *command.Connection) *cobra.Command {
	var at time.Time
	cmd := &cobra.Command{
		Use:   "list URL",
		Short: "List a backup's restorable times, or its topics at one time",
		Long: `List the times to which a backup can be restored. URL is s3://BUCKET/PREFIX or a directory. The command
only reads the backup, and needs no running cluster.

Each line is a range of closely spaced instants. Between two ranges, either nothing changed in the cluster
or the backup was interrupted. A time in such a gap restores the instant before the gap.

With --time, list the topics at the last instant at or before that time. OFFSETS also counts transaction
markers, and aborted or compacted records. SIZE is what a restore downloads for one replica.`,
		Example: "  leat backup list s3://backups/shop\n  leat backup list s3://backups/shop --time 2027-01-31T14:05:00Z",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			backup, err := offline.OpenBackup(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			s := c.Offline(cmd)
			if at.IsZero() && len(backup.Times()) > 0 {
				return printBackupTimes(s, backup)
			}
			point, err := backup.At(at) // this also explains a backup without any instants
			if err != nil {
				return err
			}
			return printBackupPoint(s, point)
		},
	}
	addTimeFlag(cmd, &at, "list the topics as of `TIME`, such as 2027-01-31T14:05:00Z")
	return cmd
}

func addTimeFlag(cmd *cobra.Command, at *time.Time, usage string) {
	cmd.Flags().Func("time", usage, func(value string) (err error) {
		*at, err = time.Parse(time.RFC3339, value)
		if err != nil {
			return fmt.Errorf("use a time with its zone, such as %s", time.Now().UTC().Format(time.RFC3339))
		}
		return nil
	})
}

func printBackupTimes(s *command.Session, backup *offline.Backup) error {
	view := backupJSON{Cluster: backup.Cluster(), Ranges: timeRanges(backup.Times())}
	if err := backup.Unreadable(); err != nil {
		view.Damage = err.Error()
	}
	return s.Print(view, func(w io.Writer) {
		fmt.Fprintf(w, "backup of cluster %s\n\n", view.Cluster)
		command.Row(w, "FROM", "TO", "INSTANTS", "GAP BEFORE")
		for i, r := range view.Ranges {
			gap := "-"
			if i > 0 {
				gap = r.From.Sub(view.Ranges[i-1].To).Round(time.Second).String()
			}
			command.Row(w, inspect.BackupTime(r.From), inspect.BackupTime(r.To), r.Instants, gap)
		}
		if view.Damage != "" {
			fmt.Fprintf(w, "\nwarning: %s\n", view.Damage)
		}
	})
}

// timeRanges splits sorted instants at the gaps. The interval may have changed over time, so a gap is a pause of more
// than a minute, and of more than three times the median pause.
func timeRanges(times []time.Time) (ranges []timeRangeJSON) {
	var pauses []time.Duration
	for i := 1; i < len(times); i++ {
		pauses = append(pauses, times[i].Sub(times[i-1]))
	}
	slices.Sort(pauses)
	gap := time.Minute
	if len(pauses) > 1 {
		gap = max(gap, 3*pauses[(len(pauses)-1)/2])
	}
	for i, t := range times {
		if i == 0 || t.Sub(times[i-1]) > gap {
			ranges = append(ranges, timeRangeJSON{From: t.UTC()})
		}
		last := &ranges[len(ranges)-1]
		last.To = t.UTC()
		last.Instants++
	}
	return ranges
}

func printBackupPoint(s *command.Session, point offline.BackupPoint) error {
	view := backupPointJSON{Time: point.Time.UTC(), Topics: []backupTopicJSON{}}
	for _, name := range slices.Sorted(maps.Keys(point.Topics)) {
		t := point.Topics[name]
		view.Topics = append(view.Topics, backupTopicJSON{Name: name, Partitions: t.Partitions, Offsets: t.Offsets, Size: t.Bytes})
	}
	return s.Print(view, func(w io.Writer) {
		fmt.Fprintf(w, "topics at %s\n\n", inspect.BackupTime(view.Time))
		command.Row(w, "TOPIC", "PARTITIONS", "OFFSETS", "SIZE")
		for _, t := range view.Topics {
			command.Row(w, t.Name, t.Partitions, t.Offsets, sizeText(&t.Size))
		}
	})
}
