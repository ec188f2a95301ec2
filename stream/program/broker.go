//go:build !leat_production

package program

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker"
)

// isProduction is set in builds without a broker and a console.
const isProduction = false

// brokerDir is the subdirectory of a program's data directory that holds its embedded broker's data.
const brokerDir = "broker"

// startBroker starts an embedded broker, for a program that wasn't given a cluster.
func (c *cluster) startBroker(ctx context.Context, o *options) error {
	config := broker.Config{DataDir: filepath.Join(c.dir, brokerDir), Backup: broker.BackupSettings{URL: o.backup.to},
		Restore: broker.RestoreSettings{URL: o.backup.from, Time: o.backup.time, AcceptLoss: o.backup.acceptLoss}}
	if _, err := os.Stat(filepath.Join(c.dir, "meta.properties")); err == nil {
		return fmt.Errorf("%s has the files of a broker, but the program expects them in %s: "+
			"move them there, or extract the archive into the directory %q of a new data directory", c.dir, config.DataDir, brokerDir)
	}
	config.Logger = brokerLogger(c.log, o.backup.from != "")
	// The program is the only member of its group, so do not wait for others.
	if err := config.Set("group.initial.rebalance.delay.ms", "0"); err != nil {
		return err
	}
	address := o.listen
	if o.batch && !o.given["listen"] {
		address = "127.0.0.1:0"
	}
	var err error
	config.Listener, err = listen(address, o.given["listen"])
	if err != nil {
		return fmt.Errorf("--listen %s: %w", address, err)
	}
	b, err := broker.Start(ctx, config)
	if err != nil {
		return fmt.Errorf("start the broker in %s: %w", config.DataDir, err)
	}
	c.broker = b
	c.metrics.MustRegister(b.BackupMetrics())
	c.config.Bootstrap = []string{b.Addr()}
	// Static membership lets the program resume immediately after a crash, without waiting for the old session to expire.
	c.config.InstanceID = c.config.AppID
	c.log.Info().Str("address", b.Addr()).Str("data", c.dir).Msg("started a broker for this program")
	return nil
}

// brokerLogger returns the embedded broker's logger. The broker's routine messages would be noise to the program's
// user, so it passes on only warnings, errors and the progress of a restore.
func brokerLogger(log zerolog.Logger, restores bool) zerolog.Logger {
	log = log.With().Str("part", "broker").Logger()
	if !restores {
		return onlyProblems(log)
	}
	return log.Hook(zerolog.HookFunc(func(e *zerolog.Event, level zerolog.Level, message string) {
		isProgress := strings.HasPrefix(message, "restoring") || strings.HasPrefix(message, "restored")
		if level < zerolog.WarnLevel && !isProgress {
			e.Discard()
		}
	}))
}
