package broker

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// RepairLog replaces the damaged partition in dir, such as data/orders-0, with its valid records, which
// keep their offsets. It keeps the original, and writes to report which offsets are missing. With dryRun it
// only reports. It fails if a broker uses the data directory.
//
// Use it only for the last copy of a partition. A cluster repairs other replicas by itself, without losing records.
func RepairLog(dir string, dryRun bool, report io.Writer) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	root := filepath.Dir(dir)
	if owner, err := readIdentity(vfs.OS{}, root); err != nil {
		return err
	} else if owner == (identity{}) {
		return fmt.Errorf("%s is not a partition of a topic: name a directory such as leat-data/orders-0. The metadata log cannot be repaired", dir)
	}
	logger := zerolog.New(zerolog.ConsoleWriter{Out: report, NoColor: true, PartsExclude: []string{zerolog.TimestampFieldName}}).Level(zerolog.WarnLevel)
	r, err := storage.Repair(storage.Env{FS: vfs.OS{}, Now: time.Now, Logger: logger}, root, filepath.Base(dir), dryRun)
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%w: stop the broker first", err)
	} else if err != nil {
		return err
	}
	for _, text := range r.Corrected {
		fmt.Fprintln(report, "corrected:", text)
	}
	for _, m := range r.Missing {
		fmt.Fprintf(report, "missing: offsets %d to %d: %s\n", m.From, m.To-1, m.Reason)
	}
	for _, lost := range r.Segments {
		fmt.Fprintf(report, "missing: records of %s: %v\n", filepath.Base(lost.File), lost.Err)
	}
	if r.Journal != "" {
		fmt.Fprintln(report, "journal:", r.Journal)
	}
	truncated, err := storage.ListTruncated(vfs.OS{}, root)
	if err != nil {
		return err
	}
	for _, t := range truncated {
		if filepath.Base(t.Dir) == filepath.Base(dir) {
			fmt.Fprintf(report, "truncated: the leader lacked records of this replica. To append them again, start the cluster and run `leat log repair %s`\n", t.Dir)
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
