package tenants

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/secured"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/cli"
)

// cluster is a secured broker. The administrator reaches it through a wiretap, and all other users directly.
type cluster struct {
	t testing.TB
	// dir has the broker's data in "broker", and the administrator's files in "files".
	dir    string
	broker *brokertest.Broker
	tap    *wiretap
	tester *client.Client
	// credentials is the administrator's file for --command-config.
	credentials string
}

func startCluster(t testing.TB, dir string) *cluster {
	must(t, os.MkdirAll(filepath.Join(dir, "files"), 0o700))
	c := &cluster{t: t, dir: dir, credentials: secured.Properties(t, secured.Admin)}
	address := brokertest.FreeAddress(t)
	c.tap = startWiretap(t, address)
	c.broker = brokertest.Start(t, append(secured.Options(t, append(victimApps, tenant)...),
		brokertest.Dir(filepath.Join(dir, "broker")), brokertest.Set("flush", "os"), brokertest.Set("node.id", "1"),
		brokertest.Set("listeners", address), brokertest.Set("advertised.listeners", c.tap.address()),
		brokertest.Set("auto.create.topics.enable", "false"), brokertest.Set("num.partitions", "1"),
		brokertest.Set("offsets.topic.num.partitions", "1"), brokertest.Set("transaction.state.log.num.partitions", "1"))...)
	c.tester = c.connect(secured.Tester)
	return c
}

func (c *cluster) stop() {
	c.tester.Close()
	c.broker.Stop()
}

func (c *cluster) config(app, user string) stream.Config {
	cfg := stream.Config{AppID: app, Bootstrap: []string{c.tap.address()}, SASL: secured.Login(user)}
	if user != secured.Admin {
		cfg.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, c.broker.Listening())
		}
	}
	return cfg
}

func (c *cluster) connect(user string) *client.Client {
	cfg := c.config("", user)
	connected, err := client.New(client.Config{Bootstrap: cfg.Bootstrap, Dialer: cfg.Dialer, SASL: cfg.SASL})
	must(c.t, err)
	return connected
}

func newRoot() *cobra.Command {
	root := &cobra.Command{Use: "leat", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(cli.Commands()...)
	return root
}

// run runs a command as the administrator, who answers no questions.
func (c *cluster) run(ctx context.Context, args ...string) (string, error) {
	var out strings.Builder
	root := newRoot()
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetIn(strings.NewReader(""))
	root.SetArgs(slices.Concat(args, []string{"--bootstrap", c.tap.address(), "--command-config", c.credentials}))
	err := root.ExecuteContext(ctx)
	return out.String(), err
}

func (c *cluster) mustRun(args ...string) string {
	c.t.Helper()
	out, err := c.run(c.t.Context(), args...)
	must(c.t, err)
	return out
}
