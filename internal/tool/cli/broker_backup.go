package cli

import (
	"cmp"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/tool/backup"
)

func brokerBackup() *cobra.Command {
	var dataDir string
	c := &cobra.Command{
		Use:   "backup FILE",
		Short: "Back up a running broker",
		Long: `Write a running broker's data to a tar archive, or to standard output if FILE is "-". The archive is a
point-in-time snapshot of all records, transactions, group offsets and metadata. Run the command on the broker's
machine, as the broker's user. To restore, extract the archive into an empty directory and start a broker there.

To back up a program's embedded broker, pass the program's data directory as --data-dir. To restore, extract
the archive into the "broker" subdirectory of a new data directory.`,
		Example: "  leat broker backup --data-dir leat-data backup.tar\n  mkdir restored && tar -xf backup.tar -C restored && leat broker --data-dir restored",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			ctx, stop := signal.NotifyContext(c.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			if args[0] == "-" {
				return backup.Fetch(ctx, dataDir, exact(c.OutOrStdout()))
			}
			if info, err := os.Lstat(args[0]); err == nil && !info.Mode().IsRegular() {
				return fmt.Errorf("%s is not a regular file: name one, or use - for the standard output", args[0])
			}
			// Write to a temporary file first, so that a failed backup doesn't replace an earlier one.
			file, err := os.CreateTemp(filepath.Dir(args[0]), ".backup-*")
			if err != nil {
				return err
			}
			defer os.Remove(file.Name())
			if err := cmp.Or(backup.Fetch(ctx, dataDir, file), file.Sync(), file.Close()); err != nil {
				return err
			}
			if err := os.Rename(file.Name(), args[0]); err != nil {
				return err
			}
			fmt.Fprintln(c.OutOrStdout(), "wrote", args[0])
			return nil
		},
	}
	c.Flags().StringVar(&dataDir, "data-dir", "leat-data", "data `DIRECTORY` of the running broker or program")
	return c
}
