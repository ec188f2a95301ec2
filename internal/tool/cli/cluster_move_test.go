package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
)

// TestDrainAndRebalance moves all replicas off a broker, and back after undraining it.
func TestDrainAndRebalance(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	leatAt(t, c.Addrs()[0]).Run("", "topic", "create", "orders", "--partitions", "6", "--replication-factor", "2")
	cl, err := client.New(client.Config{Bootstrap: c.Addrs()[:1]})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	// held waits until broker 2 has want replicas, and each partition has two in sync.
	held := func(want int) {
		t.Helper()
		waitUntil(t, fmt.Sprintf("%d replicas on broker 2", want), func() bool {
			topics, err := cl.Topics(t.Context(), "orders")
			if err != nil || topics["orders"] == nil {
				return false
			}
			replicas := 0
			for _, p := range topics["orders"].Partitions {
				if len(p.Replicas) != 2 || len(p.ISR) != 2 || !slices.Contains(p.ISR, p.Leader) {
					return false
				}
				if slices.Contains(p.Replicas, 2) {
					replicas++
				}
			}
			return replicas == want
		})
	}
	held(4)
	for _, step := range []struct {
		args string
		want int
	}{{"drain 2", 0}, {"rebalance --run", 0}, {"undrain 2", 0}, {"rebalance --run", 4}} {
		out, err := runCluster(append(strings.Fields(step.args), "--bootstrap", c.Addrs()[0])...)
		if err != nil {
			t.Fatalf("%s: %v\n%s", step.args, err, out)
		}
		held(step.want)
	}
}
