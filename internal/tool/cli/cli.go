// Package cli implements the subcommands of `leat`.
package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/properties"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/stream"
	_ "github.com/leatlog/leat/stream/awslogin" // supports client.properties files for Amazon MSK
)

// Commands returns the subcommands of `leat`.
func Commands() []*cobra.Command {
	config := group("config", "Show and change topic, group and broker settings", configGet, configSet)
	config.Long = `Show and change settings. They have the same names as in Apache Kafka. Name the resource as "topic NAME",
"group ID", "broker ID", or "brokers" for the cluster-wide broker defaults.`
	return escaping([]*cobra.Command{
		brokerCommand(), certCommand(), clusterCommand(), logCommand(), produceCommand(), consumeCommand(), consoleCommand(), rollupCommand(), config,
		group("topic", "Create, list, describe, change and delete topics",
			topicCreate, topicList, topicDescribe, topicAlter, topicAddPartitions, topicDelete),
		group("backup", "List a backup's restorable times, and copy a topic from it", backupList, backupCopy),
		group("partition", "Verify and repair a partition's replicas, and elect its leader", partitionVerify, partitionElect),
		group("group", "List, describe and delete consumer groups, and reset their offsets", groupList, groupDescribe, groupResetOffsets, groupDelete),
		group("acl", "Add, list and remove permissions", aclAdd, aclList, aclRemove),
		group("quota", "Set, list and remove client quotas", quotaSet, quotaList, quotaRemove),
		group("user", "Create, list and delete users with passwords", userSet, userList, userDelete),
		group("txn", "List, describe and end transactions", txnList, txnDescribe, txnAbort, txnCommit),
		group("topology", "Inspect a stream app's topology and the permissions it needs", topologyPlan, topologyACLs),
		group("app", "List, describe, reset, save and restore stream apps, and redrive their dead letters",
			appList, appDescribe, appReset, appPrune, appSave, appRestore, appRedrive, appSkip),
		group("entity", "List and discard the messages that an event-sourced entity has parked or refused", entityParked, entityDiscard, entityRefused),
	})
}

// group returns a parent command whose subcommands share the connection flags.
func group(use, short string, subcommands ...func(*connection) *cobra.Command) *cobra.Command {
	var c connection
	cmd := &cobra.Command{Use: use, Short: short}
	c.addFlags(cmd)
	for _, subcommand := range subcommands {
		cmd.AddCommand(subcommand(&c))
	}
	return cmd
}

// connection holds the flags shared by every command that connects to a cluster.
type connection struct {
	bootstrap       []string
	config, profile string
	json            bool
	timeout         time.Duration

	cluster    properties.Connection         // resolved from the flags and the environment
	unreadable func(*client.UnreadableError) // if set, unreadable batches are reported to it and skipped
}

func (c *connection) addFlags(cmd *cobra.Command) {
	f := cmd.PersistentFlags()
	f.StringSliceVar(&c.bootstrap, "bootstrap", nil, "`HOST:PORT` of a broker; separate several with commas (default "+properties.Default+")")
	f.StringVar(&c.config, "command-config", "", "read connection settings from a Kafka client.properties `FILE`")
	f.StringVar(&c.profile, "profile", "", "read connection settings from leat/`NAME`.properties in your user configuration directory")
	f.BoolVar(&c.json, "json", false, "write JSON")
	f.DurationVar(&c.timeout, "timeout", 10*time.Second, "how long to wait for a broker to answer")
}

// session is a command that is connected to a cluster.
type session struct {
	*client.Client
	*connection
	cmd *cobra.Command
	out io.Writer
	// warning makes warn safe for concurrent use.
	warning sync.Mutex
}

// connected returns a cobra.Command.RunE that connects and calls do.
func (c *connection) connected(do func(ctx context.Context, s *session, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return c.run(cmd, func(ctx context.Context, s *session) error { return do(ctx, s, args) })
	}
}

// resolve sets c.cluster from the flags and the environment.
func (c *connection) resolve() (err error) {
	c.cluster, err = properties.Resolve(strings.Join(c.bootstrap, ","), c.config, c.profile, os.Getenv)
	return err
}

// run connects to the cluster and calls do. It returns nil if the user interrupts the command.
func (c *connection) run(cmd *cobra.Command, do func(ctx context.Context, s *session) error) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := c.resolve(); err != nil {
		return err
	}
	config := client.Config{
		Bootstrap: c.cluster.Bootstrap, TLS: c.cluster.TLS, SASL: c.cluster.SASL, Dialer: environmentOf(ctx).Dial,
		ClientID: "leat-cli", Logger: zerolog.Nop(), RetryTimeout: c.timeout, Unreadable: c.unreadable,
	}
	connect := (*client.Client).Ping
	if inspects(cmd) {
		config.Inspect = true
		config.RetryTimeout = c.timeout / 4 // leave time for several requests to time out
		connect = (*client.Client).CallRoll
	}
	cl, err := client.New(config)
	if err != nil {
		return err
	}
	defer cl.Close()
	ping, cancel := context.WithTimeout(ctx, c.timeout)
	err = connect(cl, ping)
	cancel()
	if err == nil {
		s := &session{Client: cl, connection: c, cmd: cmd, out: cmd.OutOrStdout()}
		s.warnOfAbsentBrokers()
		err = explain(do(ctx, s))
		if inspects(cmd) && client.IsOutage(err) {
			err = fmt.Errorf("the broker that has this information is unavailable: %w; `leat cluster brokers` shows what is wrong", err)
		}
	} else if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = fmt.Errorf("no broker answers at %s within %v: name another with --bootstrap, or read the broker's log; "+
			"a broker that starts while its cluster has no controller doesn't serve clients", strings.Join(c.cluster.Bootstrap, ", "), c.timeout)
	} else if ctx.Err() == nil && !errors.Is(err, client.ErrAccess) {
		err = fmt.Errorf("no broker answers at %s: start one with `leat broker`, or name another with --bootstrap: %w",
			strings.Join(c.cluster.Bootstrap, ", "), errors.Unwrap(err))
	}
	if err == nil || (ctx.Err() != nil && errors.Is(err, ctx.Err())) {
		return nil
	}
	return plainError{err}
}

// plainError strips the "client: " package prefix from an error message.
type plainError struct{ error }

// Error implements error.
func (e plainError) Error() string { return strings.ReplaceAll(e.error.Error(), "client: ", "") }

// Unwrap returns the underlying error.
func (e plainError) Unwrap() error { return e.error }

// explain appends a hint to common errors, naming a command that will help.
func explain(err error) error {
	for _, known := range []struct {
		err  error
		hint string
	}{
		{client.ErrUnknownTopic, "`leat topic list` shows all topics"},
		{client.ErrGroupNotEmpty, "`leat group describe` shows the members, which must stop first"},
		{client.ErrUnknownGroup, "`leat group list` shows all groups"},
		{kerr.TransactionalIDNotFound, "`leat txn list` shows all transactional ids"},
		{client.ErrNotAuthorized, "a cluster administrator can grant the permission; `leat topology acls` prints the permissions that an app needs"},
		{stream.ErrNoApp, "`leat app list` shows all apps"},
	} {
		if errors.Is(err, known.err) {
			return fmt.Errorf("%w; %s", err, known.hint)
		}
	}
	return err
}

// print writes view as JSON if --json is set. Otherwise it calls text, and aligns the tab-separated output in columns.
func (s *session) print(view any, text func(w io.Writer)) error {
	if s.json {
		return writeJSON(s.out, view)
	}
	w := tabwriter.NewWriter(s.out, 0, 0, 2, ' ', 0)
	text(w)
	return w.Flush()
}

// report prints a command's result: view as JSON if --json is set, or else the formatted message.
func (s *session) report(view any, format string, args ...any) error {
	return s.print(view, func(w io.Writer) { fmt.Fprintf(w, format+"\n", args...) })
}

// reportEach prints one result line per name, such as "deleted topic orders".
func (s *session) reportEach(did, kind string, names []string) error {
	return s.print(map[string]any{did: names}, func(w io.Writer) {
		for _, name := range names {
			fmt.Fprintln(w, did, kind, printable.String(name))
		}
	})
}

func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// row writes one table row. A nil *int64 stands for an unknown number, and is printed as "-".
func row(w io.Writer, cells ...any) {
	for i, cell := range cells {
		if n, ok := cell.(*int64); ok {
			cell = orDash(n)
		}
		if i > 0 {
			fmt.Fprint(w, "\t")
		}
		fmt.Fprint(w, printable.String(fmt.Sprint(cell)))
	}
	fmt.Fprintln(w)
}

// textRows prints a row for each line of a text. Only the first has the label.
func textRows(w io.Writer, label, text string) {
	for line := range strings.Lines(text) {
		row(w, label, strings.TrimSuffix(line, "\n"))
		label = ""
	}
}

func orDash(n *int64) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatInt(*n, 10)
}

// known returns a pointer to n, or nil if n is negative, which means unknown.
func known(n int64) *int64 {
	if n < 0 {
		return nil
	}
	return &n
}

// parseID parses a broker or node ID.
func parseID(text string) (int32, error) {
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil || id < 0 {
		return 0, fmt.Errorf("invalid broker %.40q: use the broker's id, a number", text)
	}
	return int32(id), nil
}

// topic returns the state of one topic.
func (s *session) topic(ctx context.Context, name string) (*client.Topic, error) {
	topics, err := s.Topics(ctx, name)
	if err == nil && topics[name] == nil {
		err = fmt.Errorf("topic %q: %w", name, client.ErrUnknownTopic)
	}
	return topics[name], err
}

// partitions resolves an argument of the form TOPIC (all partitions) or TOPIC:0,2 (only the listed ones).
func (s *session) partitions(ctx context.Context, value string) ([]client.Partition, error) {
	name, list, some := strings.Cut(value, ":")
	t, err := s.topic(ctx, name)
	if err != nil {
		return nil, err
	}
	if !some {
		return t.All(), nil
	}
	var out []client.Partition
	for field := range strings.SplitSeq(list, ",") {
		i, err := strconv.Atoi(field)
		if err != nil || i < 0 || i >= len(t.Partitions) {
			return nil, fmt.Errorf("invalid partition %q: topic %q has partitions 0 to %d", field, name, len(t.Partitions)-1)
		}
		out = append(out, client.Partition{Topic: name, Partition: int32(i)})
	}
	return out, nil
}
