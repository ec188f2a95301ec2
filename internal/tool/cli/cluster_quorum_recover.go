package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/broker/offline"
	"github.com/leatlog/leat/internal/terminal"
)

// recoverOptions are the flags of `leat cluster quorum recover`.
type recoverOptions struct{ dryRun, yes, force bool }

// clusterQuorumRecover returns `leat cluster quorum recover`.
func clusterQuorumRecover() *cobra.Command {
	var options recoverOptions
	cmd := &cobra.Command{
		Use:   "recover DATA-DIR...",
		Short: "Form a new quorum after a majority of the voters has been lost for good",
		Long: `Form a new quorum from the nodes that have kept their disks. Stop all clients and all nodes first. Then run this
command once, as the brokers' user, with the data directories of all survivors, including observers. It picks
the most complete metadata, shows what may have been lost, and asks before it changes anything.

The command works offline, and only on the small directory DATA-DIR/quorum. If a survivor is on another machine,
copy that directory here, and copy it back afterwards.`,
		Example: `  leat cluster quorum recover leat-data

  rsync -a host4:leat-data/quorum node4/
  leat cluster quorum recover leat-data node4
  rsync -a --delete node4/quorum host4:leat-data/`,
		Args: cobra.MinimumNArgs(1),
		RunE: options.run,
	}
	cmd.Flags().BoolVar(&options.dryRun, "dry-run", false, "only show the new quorum and what may have been lost")
	cmd.Flags().BoolVar(&options.yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&options.force, "force", false, "recover even if the old quorum seems intact, or a node seems to be running")
	return cmd
}

const stepsAfterRecovery = `The new quorum is written. Next:
1. Make sure that all clients are stopped. A consumer that keeps its old position could skip new records.
2. If you copied a quorum directory from another machine, copy it back.
3. Start all survivors with their usual commands, and wait until they are ready. Partitions will get their leaders
   after unclean.recovery.timeout.ms (20 s by default), or as soon as all their brokers run.
4. Start each lost node with an empty directory and its old --node-id. It will copy its replicas and regain its vote.
5. Start the clients.`

func (o *recoverOptions) run(cmd *cobra.Command, dataDirs []string) error {
	recovery, err := offline.PlanQuorumRecovery(dataDirs...)
	if err != nil {
		return err
	}
	defer recovery.Close()
	if !o.force {
		if err := recovery.Check(); err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
	}
	out := cmd.OutOrStdout()
	fmt.Fprintln(out, recovery.Report())
	if o.dryRun {
		fmt.Fprintln(out, "Nothing was changed, because this is a dry run.")
		return nil
	}
	if !o.yes && !terminal.Confirm(cmd.Context(), cmd.InOrStdin(), out, "This can't be undone. Form the new quorum?") {
		return errors.New("nothing was changed: use --yes to form the new quorum")
	}
	if err := recovery.Apply(); err != nil {
		return fmt.Errorf("%w: fix the cause, and run the same command again before you start any node", err)
	}
	_, err = fmt.Fprintln(out, stepsAfterRecovery)
	return err
}
