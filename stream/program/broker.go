//go:build !leat_production

package program

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/internal/tool/backup"
)

// startBroker starts an embedded broker, for a program that wasn't given a cluster.
func (c *cluster) startBroker(ctx context.Context, o *options) error {
	config := broker.Config{DataDir: filepath.Join(c.dir, backup.InProgram)}
	if _, err := os.Stat(filepath.Join(c.dir, "meta.properties")); err == nil {
		return fmt.Errorf("%s has the files of a broker, but the program expects them in %s: "+
			"move them there, or extract the backup into the directory %q of a new data directory", c.dir, config.DataDir, backup.InProgram)
	}
	// The broker's routine messages would be noise to the program's user, so log only warnings and errors.
	log := onlyProblems(c.log).With().Str("part", "broker").Logger()
	config.Logger = log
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
	stopBackups, err := backup.Serve(config.DataDir, b.Backup)
	if err != nil {
		log.Warn().Err(err).Msg(backup.Unavailable)
		stopBackups = func() {}
	}
	c.broker = ownBroker{b, stopBackups}
	c.config.Bootstrap = []string{b.Addr()}
	// Static membership lets the program resume immediately after a crash, without waiting for the old session to expire.
	c.config.InstanceID = c.config.AppID
	c.log.Info().Str("address", b.Addr()).Str("data", c.dir).Msg("started a broker for this program")
	return nil
}

// ownBroker is a program's embedded broker.
type ownBroker struct {
	broker      *broker.Broker
	stopBackups func()
}

// Close implements io.Closer.
func (b ownBroker) Close() error {
	b.stopBackups()
	return b.broker.Close()
}
