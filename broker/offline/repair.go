package offline

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/cluster/olddir"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/security/printable"
)

// RepairOptions are the options of [RepairLog]. The zero value repairs a partition that has no other replica.
type RepairOptions struct {
	// From names directories with other copies of the partition, such as those of other brokers or of a backup. Missing
	// records are taken from them. They may be damaged too, and no broker may be using them.
	From []string
	// AcceptLoss lets the repair proceed even if it gives up records that other replicas may still have.
	AcceptLoss bool
	// DryRun reports what would be repaired, without changing any files.
	DryRun bool
}

// RepairLog rebuilds the damaged partition in dir, such as data/orders-0, from its valid records, preserving their
// offsets. It keeps the original files, and lists the missing offsets in report.
//
// It fails if a broker is using the data directory. Unless AcceptLoss is set, it also fails if records are missing
// that another replica might have.
//
// Use it only if there is no intact in-sync replica. Otherwise the cluster repairs the partition by itself.
// `leat log repair` calls this function.
func RepairLog(dir string, options RepairOptions, report io.Writer) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	root := filepath.Dir(dir)
	logger := zerolog.New(zerolog.ConsoleWriter{Out: report, NoColor: true, PartsExclude: []string{zerolog.TimestampFieldName}}).Level(zerolog.WarnLevel)
	env := storage.Env{FS: vfs.OS{}, Now: time.Now, Logger: logger}
	if options.DryRun { // even opening a directory converts it, and replays its journal
		env.FS = vfs.NewPreview(env.FS)
	}
	if owner, err := olddir.Convert(env, root); err != nil {
		return err
	} else if owner == (datadir.Identity{}) {
		return fmt.Errorf("%s is not a partition of a topic: name a directory such as leat-data/orders-0. The metadata log cannot be repaired", dir)
	}
	var copies []string
	for _, from := range options.From {
		copies = append(copies, filepath.Clean(from))
	}
	r, err := storage.Repair(env, root, filepath.Base(dir),
		storage.RepairOptions{Copies: copies, DryRun: options.DryRun, AcceptLoss: options.AcceptLoss})
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return fmt.Errorf("%w: stop the broker first", err)
	case errors.Is(err, storage.ErrOthersMayHaveIt):
		describeRepair(report, &r)
		return fmt.Errorf("nothing was changed, because %w: copy the directory %s from each of their brokers to this machine, "+
			"and name it with --from. If they do not have them either, add --accept-loss. "+
			"Damaged replicas are then replaced by this one, so keep the copies", err, filepath.Base(dir))
	case err != nil:
		return err
	}
	describeRepair(report, &r)
	truncated, err := storage.ListTruncated(vfs.OS{}, root)
	if err != nil {
		return err
	}
	for _, t := range truncated {
		if filepath.Base(t.Dir) == filepath.Base(dir) {
			fmt.Fprintf(report, "truncated: the leader lacked records of this replica. To append them again, start the cluster and run `leat log repair %s`\n", printable.Arg(t.Dir))
		}
	}
	switch {
	case r.Original != "":
		_, err = fmt.Fprintf(report, "repaired %s; the original is in %s\n", dir, r.Original)
	case r.Damaged():
		_, err = fmt.Fprintln(report, "nothing was changed, because this is a dry run")
	default:
		_, err = fmt.Fprintf(report, "%s is not damaged\n", dir)
	}
	return err
}

func describeRepair(report io.Writer, r *storage.Repaired) {
	for _, text := range r.Corrected {
		fmt.Fprintln(report, "corrected:", text)
	}
	for _, lost := range r.Segments {
		fmt.Fprintf(report, "damaged: the segment at offset %d: %v\n", lost.Offset, lost.Err)
	}
	if r.Borrowed > 0 {
		fmt.Fprintf(report, "copied: %d records from the other directories\n", r.Borrowed)
	}
	for _, m := range r.Missing {
		fmt.Fprintf(report, "missing: offsets %d to %d: %s\n", m.From, m.To-1, m.Reason)
	}
	if r.Journal != "" {
		fmt.Fprintln(report, "journal:", r.Journal)
	}
}
