package cli

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/terminal"
	"github.com/leatlog/leat/stream/internal/rollup/rules"
)

func rollupCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rollup FILE [--check] [options]",
		Short: "Aggregate Prometheus and OpenTelemetry metrics according to a rules file",
		Long: `Receive metrics from Prometheus and OpenTelemetry, aggregate them according to the rules in FILE, and forward
the results. The command runs until you press Ctrl-C. Here is a complete rules file:

  rules:
    - name: job
      match: http_requests_total{env="prod"}
      by: [job, status]
      every: [1m, 1h]
      outputs: [rate, total]
  send:
    remote_write:
      - url: http://localhost:9090/api/v1/write

By default the command runs an embedded broker. With --bootstrap it connects to a cluster instead, and you can
start more processes to share the work. --check validates the file and the options, and then exits. Send SIGHUP
to reload the file.

"leat rollup FILE --help=all" lists all options, and docs/reference/rollup-file.md describes the file format.`,
		Example:            "  leat rollup rules.yaml\n  leat rollup rules.yaml --check\n  leat rollup rules.yaml --bootstrap kafka:9092",
		DisableFlagParsing: true, // package program parses the options
		RunE: func(cmd *cobra.Command, args []string) error {
			check := slices.Contains(args, "--check")
			args = slices.DeleteFunc(args, func(arg string) bool { return arg == "--check" })
			if len(args) == 1 && (args[0] == "--help" || args[0] == "-h") {
				return cmd.Help()
			}
			if len(args) == 0 || strings.HasPrefix(args[0], "-") {
				return errors.New("the first argument must be the rules file: `leat rollup --help` shows an example")
			}
			file, err := rules.Load(args[0], os.Getenv)
			if err == nil {
				err = file.CheckOptions(args[1:], cmd.ErrOrStderr())
			}
			if err != nil {
				return err
			}
			hangups := make(chan os.Signal, 1)
			signal.Notify(hangups, syscall.SIGHUP)
			defer signal.Stop(hangups)
			p := file.Reloading(hangups)
			p.Args = args[1:]
			p.Stderr = cmd.ErrOrStderr()
			ctx, release := terminal.UntilStopped(cmd.Context())
			defer release()
			if !check {
				err = p.Run(ctx)
			} else if err = p.CheckArgs(); err == nil {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s has no mistakes\n", args[0])
			}
			if errors.Is(err, flag.ErrHelp) {
				return nil
			}
			return err
		},
	}
}
