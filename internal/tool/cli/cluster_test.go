package cli

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/internal/testenv/await"
)

// startBroker starts a cluster of one and returns its address.
func startBroker(t *testing.T) string {
	t.Helper()
	c := broker.Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0"}
	// Each partition costs several files and syncs.
	if err := c.Set("offsets.topic.num.partitions", "5"); err != nil {
		t.Fatal(err)
	}
	if err := c.Set("transaction.state.log.num.partitions", "5"); err != nil {
		t.Fatal(err)
	}
	b, err := broker.Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Shutdown(t.Context()); err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
	})
	return b.Addr()
}

func runCluster(args ...string) (string, error) {
	c := clusterCommand()
	c.SilenceErrors = true
	c.SilenceUsage = true
	var out bytes.Buffer
	c.SetOut(&out)
	c.SetErr(&out)
	c.SetArgs(args)
	err := c.Execute()
	return out.String(), err
}

// TestClusterCommands runs the commands on a single broker.
func TestClusterCommands(t *testing.T) {
	address := startBroker(t)
	leatAt(t, address).Run("", "topic", "create", "orders", "--partitions", "3")
	out, err := runCluster("rebalance", "--run", "--json", "--bootstrap", address)
	var got outcome
	if err != nil || json.Unmarshal([]byte(out), &got) != nil || got.Moves == nil || len(got.Moves) != 0 || !got.Done {
		t.Errorf("rebalance: %q, %v", out, err)
	}
	if out, err := runCluster("rebalance", "--plan", "--bootstrap", address); err != nil || out != "0 partitions to change, 0 replicas to copy\n" {
		t.Errorf("plan: %q, %v", out, err)
	}
	for _, x := range []struct {
		args string
		want string
	}{
		{"rebalance", "at least one of the flags"},
		{"drain 1", "partition orders-0 needs 1 brokers, but only 0 can have its replicas"},
		{"drain 9", "broker 9 is not registered"},
		{"drain one", `invalid broker "one"`},
		{"unregister 9", "BROKER_ID_NOT_REGISTERED"},
	} {
		_, err := runCluster(append(strings.Fields(x.args), "--bootstrap", address)...)
		if err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: %v, want %q", x.args, err, x.want)
		}
	}
	if _, err := runCluster("rebalance", "--plan", "--bootstrap", "127.0.0.1:1"); err == nil || !strings.Contains(err.Error(), "--bootstrap") {
		t.Errorf("no broker: %v", err)
	}
}

// waitUntil fails the test if holds does not return true within a minute.
func waitUntil(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(await.Timeout); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("never saw %s", what)
		}
	}
}
