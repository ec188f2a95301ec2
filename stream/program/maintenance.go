package program

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/leatlog/leat/stream/maintenance"
	"github.com/leatlog/leat/topology"
)

// registerMaintenance adds package maintenance's flags to f. The program has its own --restore, which also accepts a backup.
func (o *options) registerMaintenance(f *flag.FlagSet) {
	o.commands = flag.NewFlagSet("", flag.ContinueOnError)
	o.maintenance = maintenance.AddFlags(o.commands)
	o.commands.VisitAll(func(command *flag.Flag) {
		if command.Name != "restore" {
			f.Var(command.Value, command.Name, command.Usage)
		}
	})
}

// settleMaintenance completes the parsing of the maintenance flags.
func (o *options) settleMaintenance() error {
	if !o.given["restore"] {
		return nil
	}
	return o.commands.Set("restore", o.restore)
}

// checkConflicts rejects mutually exclusive flags.
func (o *options) checkConflicts() error {
	if err := o.maintenance.Check(); err != nil || !o.untilEnd {
		return err
	}
	switch command := o.maintenance.Command(); command {
	case "":
		return nil
	case "drain":
		return errors.New("--drain leaves the input unread: leave out --until-end")
	default:
		return fmt.Errorf("--%s does not start the app: leave out --until-end", command)
	}
}

// prepareCluster creates topics and ends the previous run's sessions, as far as the command line needs that.
func (o *options) prepareCluster(ctx context.Context, built *topology.Plan, r *Running, c *cluster) error {
	switch o.maintenance.Command() {
	case "", "drain":
	case "replay":
		return nil
	case "plan":
		if c.broker == nil { // --plan must not modify a shared cluster
			return nil
		}
	default:
		return c.endAllSessions(ctx)
	}
	r.Config.AcceptLostRecords = r.Config.AcceptLostRecords || o.commands.Lookup("accept-lost-records").Value.String() == "true"
	if err := r.prepareTopics(ctx, built, o.createTopics); err != nil {
		return err
	}
	return c.endLastSession(ctx)
}

// maintain carries out the maintenance flags, and applies them to r.Config. It reports whether the program must end.
func (o *options) maintain(ctx context.Context, built *topology.Plan, r *Running, c *cluster) (done bool, err error) {
	m := *o.maintenance
	if m.Drain { // the program runs the drain itself, so that it can answer probes meanwhile
		m.Drain = false
		r.Config.Drain = true
	}
	m.Stdin = r.stdin
	m.Stdout = r.Stdout
	m.Stderr = r.stderr
	m.Logger = &r.log
	m.TempDir = r.DataDir
	m.OwnsCluster = c.broker != nil
	return m.Run(ctx, built, &r.Config)
}
