package cli

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/clitest"
	streamcli "github.com/leatlog/leat/stream/cli"
)

func TestMain(m *testing.M) {
	await.Together()
	m.Run()
}

// leat runs commands against a cluster. The test files add their own helpers to it.
type leat struct{ *clitest.Leat }

func newLeat(t *testing.T) *leat { return leatAt(t, clitest.Cluster(t)) }

func leatAt(t *testing.T, addr string) *leat {
	commands := func() []*cobra.Command { return append(Commands(streamcli.Apps{}), streamcli.Commands()...) }
	return &leat{&clitest.Leat{T: t, Addr: addr, Commands: commands}}
}
