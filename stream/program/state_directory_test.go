package program_test

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/backups"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
)

func TestTheStateDirectoryFollowsTheClusterAndNotItsAddress(t *testing.T) {
	slow.Extra(t)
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
	backup := t.TempDir()
	original := brokertest.Start(t, brokertest.InMemoryDisk(), backups.To(backup))
	address := original.Addr()
	first := stateDirWith(address)
	if again := stateDirWith(address, address); again != first {
		t.Errorf("the same cluster has the directories %s and %s", first, again)
	}
	stranger := brokertest.Start(t, brokertest.InMemoryDisk())
	if other := stateDirWith(stranger.Addr()); other == first {
		t.Errorf("two clusters share the directory %s", first)
	}

	// The restored cluster has a new ID, and an address that already has a directory.
	instant := backups.Await(t, address)
	original.Kill()
	if restored := stateDirWith(backups.Restore(t, stranger, backup, instant).Addr()); restored != first {
		t.Errorf("the restored cluster has the directory %s instead of %s", restored, first)
	}
}
