// Package clitest runs the leat command inside a test. The tests of internal/tool/cli and stream/cli share it.
package clitest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
)

// Leat runs commands against a cluster.
type Leat struct {
	T    *testing.T
	Addr string
	// Commands returns new subcommands for each run. This package can't import them, because their own tests import it.
	Commands func() []*cobra.Command
}

// Cluster returns the address in LEAT_TEST_KAFKA. If that variable isn't set, it starts a broker for the test.
func Cluster(t *testing.T) string {
	t.Helper()
	if addr := os.Getenv("LEAT_TEST_KAFKA"); addr != "" {
		return addr
	}
	return brokertest.Start(t, brokertest.InMemoryDisk()).Addr()
}

// EnableACLs makes a test broker check permissions.
var EnableACLs = brokertest.Set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")

// Root returns a new `leat` command.
func (l *Leat) Root() *cobra.Command {
	root := &cobra.Command{Use: "leat", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(l.Commands()...)
	return root
}

// Try runs one command line and returns its output.
func (l *Leat) Try(ctx context.Context, stdin string, args ...string) (string, error) {
	return l.TryReading(ctx, strings.NewReader(stdin), args...)
}

// TryReading runs one command line with any reader as its standard input.
func (l *Leat) TryReading(ctx context.Context, stdin io.Reader, args ...string) (string, error) {
	root := l.Root()
	var out bytes.Buffer
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetIn(stdin)
	root.SetArgs(append(args, "--bootstrap", l.Addr))
	err := root.ExecuteContext(ctx)
	return out.String(), err
}

// Run runs one command line that must succeed, and returns its output.
func (l *Leat) Run(stdin string, args ...string) string {
	l.T.Helper()
	out, err := l.Try(l.T.Context(), stdin, args...)
	if err != nil {
		l.T.Fatalf("leat %s: %v", strings.Join(args, " "), err)
	}
	return out
}

// JoinWith adds a member that has some partitions of a topic until the test ends.
func (l *Leat) JoinWith(topic, group, protocol string, partitions ...int32) *client.Group {
	l.T.Helper()
	c, err := client.New(client.Config{Bootstrap: []string{l.Addr}})
	if err != nil {
		l.T.Fatal(err)
	}
	assigned := make(chan struct{}, 10)
	g := c.NewGroup(client.GroupConfig{
		Group: group, Protocol: protocol, Topics: []string{topic}, UserData: func() []byte { return nil },
		Assign: func(_ context.Context, members []client.Member) ([]client.Assignment, error) {
			return []client.Assignment{{Member: members[0].ID, Partitions: map[string][]int32{topic: partitions}}}, nil
		},
		Assigned: func([]byte) (bool, error) { assigned <- struct{}{}; return false, nil },
		Lost:     func(error) {},
	})
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- g.Run(ctx) }()
	l.T.Cleanup(func() {
		stop()
		<-ended
		c.Close()
	})
	<-assigned
	return g
}

// Name returns a name for a topic, a group or an app that no other test on the cluster uses.
func Name(s string) string { return fmt.Sprintf("cli-%d-%s", time.Now().UnixNano(), s) }

// Refused checks that a command fails, and that the error contains want.
func (l *Leat) Refused(want string, args ...string) {
	l.T.Helper()
	if out, err := l.Try(l.T.Context(), "", args...); err == nil || !strings.Contains(err.Error(), want) {
		l.T.Errorf("leat %s: %v, want %q\n%s", strings.Join(args, " "), err, want, out)
	}
}

// WantOutputs runs commands at the same time. Each must succeed, print its text, and end before its timeout.
func (l *Leat) WantOutputs(outputs map[string]string) {
	const timeout = 20 * time.Second
	var commands sync.WaitGroup
	for line, want := range outputs {
		commands.Go(func() {
			began := time.Now()
			out, err := l.Try(l.T.Context(), "", append(strings.Fields(line), "--timeout", timeout.String())...)
			if took := time.Since(began); err != nil || !strings.Contains(out, want) || took > timeout {
				l.T.Errorf("leat %s took %v and returned %v; want %q in\n%s", line, took, err, want, out)
			}
		})
	}
	commands.Wait()
}

// RunLocally runs a command that needs no cluster. refusal is a part of the expected error, or "".
func RunLocally(t *testing.T, c *cobra.Command, refusal string, args ...string) {
	t.Helper()
	c.SetArgs(args)
	c.SetOut(io.Discard)
	c.SetErr(io.Discard)
	if err := c.ExecuteContext(t.Context()); (err != nil) != (refusal != "") || (err != nil && !strings.Contains(err.Error(), refusal)) {
		t.Fatalf("%v: %v, want %q", args, err, refusal)
	}
}
