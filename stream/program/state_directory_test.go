package program_test

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
)

func TestTheStateDirectoryFollowsTheClusterAndNotItsAddress(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	stateDirWith := func(bootstrap ...string) (dir string) {
		t.Helper()
		note := program.Configure(func(c *stream.Config) { dir = c.StateDir })
		arguments := []string{"--data-dir", data, "--create-topics", "--until-end", "--bootstrap", strings.Join(bootstrap, ",")}
		if _, err := run(t, "", countWords(), arguments, note); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	address := brokertest.Start(t, brokertest.InMemoryDisk()).Addr()
	first := stateDirWith(address)
	if again := stateDirWith(address, address); again != first {
		t.Errorf("the same cluster has the directories %s and %s", first, again)
	}
	if other := stateDirWith(brokertest.Start(t, brokertest.InMemoryDisk()).Addr()); other == first {
		t.Errorf("two clusters share the directory %s", first)
	}
}
