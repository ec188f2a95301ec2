// Package command has what the subcommands of `leat` share: the connection flags, the [Session] in which a command talks
// to a cluster, and the printing of results. The commands themselves are in internal/tool/cli and stream/cli.
package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/properties"
)

// Group returns a parent command whose subcommands share the connection flags.
func Group(use, short string, subcommands ...func(*Connection) *cobra.Command) *cobra.Command {
	var c Connection
	cmd := &cobra.Command{Use: use, Short: short}
	c.AddFlags(cmd)
	for _, subcommand := range subcommands {
		cmd.AddCommand(subcommand(&c))
	}
	return cmd
}

// Connection holds the flags shared by every command that connects to a cluster.
type Connection struct {
	bootstrap       []string
	config, profile string
	JSON            bool
	Timeout         time.Duration

	Cluster    properties.Connection         // resolved from the flags and the environment
	Unreadable func(*client.UnreadableError) // if set, unreadable batches are reported to it and skipped
}

// AddFlags adds the connection flags to cmd and its subcommands.
func (c *Connection) AddFlags(cmd *cobra.Command) {
	f := cmd.PersistentFlags()
	f.StringSliceVar(&c.bootstrap, "bootstrap", nil, "`HOST:PORT` of a broker; separate several with commas (default "+properties.Default+")")
	f.StringVar(&c.config, "command-config", "", "read connection settings from a Kafka client.properties `FILE`")
	f.StringVar(&c.profile, "profile", "", "read connection settings from leat/`NAME`.properties in your user configuration directory")
	f.BoolVar(&c.JSON, "json", false, "write JSON")
	f.DurationVar(&c.Timeout, "timeout", 10*time.Second, "how long to wait for a broker to answer")
}

// Session is a command that is connected to a cluster.
type Session struct {
	*client.Client
	*Connection
	Cmd *cobra.Command
	Out io.Writer
	// warning makes Warn safe for concurrent use.
	warning sync.Mutex
}

// Connected returns a cobra.Command.RunE that connects and calls do.
func (c *Connection) Connected(do func(ctx context.Context, s *Session, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return c.Run(cmd, func(ctx context.Context, s *Session) error { return do(ctx, s, args) })
	}
}

// Offline returns a session without a client, for a command that only prints.
func (c *Connection) Offline(cmd *cobra.Command) *Session {
	return &Session{Connection: c, Cmd: cmd, Out: cmd.OutOrStdout()}
}

// Resolve sets c.Cluster from the flags and the environment.
func (c *Connection) Resolve() (err error) {
	c.Cluster, err = properties.Resolve(strings.Join(c.bootstrap, ","), c.config, c.profile, os.Getenv)
	return err
}

// ErrInterrupted is the error of a command that a signal has stopped. A script must not take that for a success.
var ErrInterrupted = errors.New("the command was interrupted, and may have work left: run it again")

// Run connects to the cluster and calls do. If a signal stops do, Run returns [ErrInterrupted].
func (c *Connection) Run(cmd *cobra.Command, do func(ctx context.Context, s *Session) error) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := c.Resolve(); err != nil {
		return err
	}
	config := client.Config{
		Bootstrap: c.Cluster.Bootstrap, TLS: c.Cluster.TLS, SASL: c.Cluster.SASL, Dialer: EnvironmentOf(ctx).Dial,
		ClientID: "leat-cli", Logger: zerolog.Nop(), RetryTimeout: c.Timeout, Unreadable: c.Unreadable,
	}
	connect := (*client.Client).Ping
	if inspects(cmd) {
		config.Inspect = true
		config.RetryTimeout = c.Timeout / 4 // leave time for several requests to time out
		connect = (*client.Client).CallRoll
	}
	cl, err := client.New(config)
	if err != nil {
		return err
	}
	defer cl.Close()
	ping, cancel := context.WithTimeout(ctx, c.Timeout)
	err = connect(cl, ping)
	cancel()
	if err == nil {
		s := &Session{Client: cl, Connection: c, Cmd: cmd, Out: cmd.OutOrStdout()}
		s.warnOfAbsentBrokers()
		err = explain(do(ctx, s))
		if inspects(cmd) && client.IsOutage(err) {
			err = fmt.Errorf("the broker that has this information is unavailable: %w; `leat cluster brokers` shows what is wrong", err)
		}
	} else if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = fmt.Errorf("no broker answers at %s within %v: name another with --bootstrap, or read the broker's log; "+
			"a broker that starts while its cluster has no controller doesn't serve clients", strings.Join(c.Cluster.Bootstrap, ", "), c.Timeout)
	} else if ctx.Err() == nil && !errors.Is(err, client.ErrAccess) {
		err = fmt.Errorf("no broker answers at %s: start one with `leat broker`, or name another with --bootstrap: %w",
			strings.Join(c.Cluster.Bootstrap, ", "), errors.Unwrap(err))
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return ErrInterrupted
	}
	return Plain(err)
}

// Plain wraps err, and strips the "client: " package prefix from its message.
func Plain(err error) error { return plainError{err} }

type plainError struct{ error }

// Error implements error.
func (e plainError) Error() string { return strings.ReplaceAll(e.error.Error(), "client: ", "") }

// Unwrap returns the underlying error.
func (e plainError) Unwrap() error { return e.error }

// explain appends a hint to common errors, naming a command that will help.
func explain(err error) error {
	if errors.Is(err, client.ErrOutOfScope) { // it has its own advice
		return err
	}
	for _, known := range []struct {
		err  error
		hint string
	}{
		{client.ErrUnknownTopic, "`leat topic list` shows all topics"},
		{client.ErrGroupNotEmpty, "`leat group describe` shows the members, which must stop first"},
		{client.ErrUnknownGroup, "`leat group list` shows all groups"},
		{kerr.TransactionalIDNotFound, "`leat txn list` shows all transactional ids"},
		{client.ErrNotAuthorized, "a cluster administrator can grant the permission; `leat topology acls` prints the permissions that an app needs"},
	} {
		if errors.Is(err, known.err) {
			return fmt.Errorf("%w; %s", err, known.hint)
		}
	}
	return err
}
