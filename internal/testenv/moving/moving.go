// Package moving helps the examples test moving an app to another cluster. It extracts the commands from
// docs/guides/savepoints.md, and starts the destination cluster.
package moving

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

// Commands are the arguments with which the guide runs a program.
type Commands struct{ Save, Restore, Continue []string }

// Read returns the commands that move a program from its own broker in a data directory to a cluster.
func Read(t *testing.T, dataDir, cluster string) Commands {
	t.Helper()
	goMod, err := exec.CommandContext(t.Context(), "go", "env", "GOMOD").Output()
	if err != nil {
		t.Fatal(err)
	}
	guide, err := os.ReadFile(filepath.Join(filepath.Dir(string(goMod)), "docs", "guides", "savepoints.md"))
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]string{"DATA": dataDir, "CLUSTER": cluster, "SAVEPOINT": filepath.Join(t.TempDir(), "savepoint")}
	var commands [][]string
	for line := range strings.Lines(string(guide)) {
		if rest, ok := strings.CutPrefix(line, "    ./program "); ok {
			arguments := strings.Fields(rest)
			for i, a := range arguments {
				if value, ok := values[a]; ok {
					arguments[i] = value
				}
			}
			commands = append(commands, arguments)
		}
	}
	if len(commands) != 3 {
		t.Fatalf("the guide has these commands for a move, but the test knows three: %q", commands)
	}
	return Commands{commands[0], commands[1], commands[2]}
}

// Kafka starts Apache Kafka and returns its address. It skips the test unless .ci/compatibility runs it.
func Kafka(t *testing.T) string {
	address := brokertest.FreeAddress(t)
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t), "group.initial.rebalance.delay.ms=0")
	return address
}

// Leat starts a broker and returns its address.
func Leat(t *testing.T) string { return brokertest.Start(t, brokertest.InMemoryDisk()).Addr() }
