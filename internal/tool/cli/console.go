package cli

import (
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/console"
)

func consoleCommand() *cobra.Command {
	var (
		c       connection
		address string
		exclude []string
	)
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Serve the web console for a Leat or Apache Kafka cluster",
		Long: `Serve the web console for a Leat or Apache Kafka cluster until you press Ctrl-C. The console has no login of its
own, and listens only on loopback. Any user on this machine can use it with your permissions.`,
		Example: "  leat console --bootstrap kafka.example.com:9092",
		Args:    cobra.NoArgs,
		PreRunE: func(*cobra.Command, []string) error { return console.CheckAddress(address) },
		RunE: c.connected(func(ctx context.Context, s *session, _ []string) error {
			logger, err := newLogger(s.cmd.ErrOrStderr(), "info")
			if err != nil {
				return err
			}
			pages, err := console.New(console.Config{ExcludeTopics: exclude, Logger: logger, Schemas: schemaConverter(s.cluster.Registry),
				Visitor: console.Anonymous(client.Config{Bootstrap: s.cluster.Bootstrap, TLS: s.cluster.TLS, SASL: s.cluster.SASL})})
			if err != nil {
				return err
			}
			l, err := net.Listen("tcp", address)
			if err != nil {
				return fmt.Errorf("%w: choose another address with --listen", err)
			}
			defer l.Close()
			url := "http://" + l.Addr().String()
			if err := s.report(map[string]string{"url": url}, "leat console ready: %s", url); err != nil {
				return err
			}
			return pages.Serve(ctx, l)
		}),
	}
	c.addFlags(cmd)
	cmd.Flags().StringVar(&address, "listen", console.DefaultAddress, "loopback `HOST:PORT` to serve the console on")
	cmd.Flags().StringSliceVar(&exclude, "exclude-topics", nil, "hide topics that match these `PATTERNS` from the console, such as payroll-*")
	return cmd
}

// consoleURL returns the URL of a broker's console, for use in a browser on the same machine.
func consoleURL(b *broker.Broker) string {
	return strings.NewReplacer("//0.0.0.0:", "//localhost:", "//[::]:", "//localhost:").Replace(b.AdminURL())
}
