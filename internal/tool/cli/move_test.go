package cli

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// movingCluster is a cluster with the topic "orders".
type movingCluster struct {
	*brokertest.Cluster
	*leat
	client  *client.Client
	records []string
}

func startMovingCluster(t *testing.T, nodes int, options ...brokertest.Option) *movingCluster {
	cluster := brokertest.StartCluster(t, nodes, append(options, brokertest.InMemoryDisk())...)
	cl, err := client.New(client.Config{Bootstrap: cluster.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return &movingCluster{Cluster: cluster, leat: leatAt(t, cluster.Addrs()[0]), client: cl}
}

func (c *movingCluster) do(line string) string {
	c.leat.T.Helper()
	return c.Run("", strings.Fields(line)...)
}

// produce writes records with 16 random bytes each, which no compression can shrink.
func (c *movingCluster) produce(count int) {
	for range count {
		c.records = append(c.records, rand.Text())
	}
	c.Run(strings.Join(c.records[len(c.records)-count:], "\n")+"\n", "produce", "orders")
}

func (c *movingCluster) checkRecords() {
	c.leat.T.Helper()
	got := strings.Fields(c.do("consume orders --until-end"))
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(c.records))) {
		c.leat.T.Errorf("the %d records that were read differ from the %d that were written", len(got), len(c.records))
	}
}

// awaitReplicas waits until each partition has factor replicas that are in sync, and none on the excluded brokers.
func (c *movingCluster) awaitReplicas(factor int, excluded ...int32) {
	t := c.leat.T
	t.Helper()
	await.True(t, fmt.Sprintf("%d replicas in sync, none on %v", factor, excluded), func() bool {
		topics, err := c.client.Topics(t.Context(), "orders")
		if err != nil || topics["orders"] == nil {
			return false
		}
		return !slices.ContainsFunc(topics["orders"].Partitions, func(p client.PartitionState) bool {
			return len(p.Replicas) != factor || len(inspect.Except(p.ISR, excluded)) != factor
		})
	})
}

func TestChangeReplicationFactor(t *testing.T) {
	t.Parallel()
	c := startMovingCluster(t, 3)
	c.do("topic create orders payments --partitions 3 --replication-factor 1")
	c.produce(100)
	for _, factor := range []int{3, 1} {
		if out := c.do(fmt.Sprint("topic alter orders payments --replication-factor ", factor)); !strings.Contains(out, "moved 6 of 6 partitions") {
			t.Errorf("to %d replicas: %s", factor, out)
		}
		c.awaitReplicas(factor)
		c.produce(100)
	}
	c.checkRecords()
}

func TestThrottleAndCancelMoves(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := startMovingCluster(t, 3, brokertest.Set("default.replication.factor", "2"))
	c.do("topic create orders --partitions 1")
	c.produce(10_000)
	var topic topicJSON
	if err := json.Unmarshal([]byte(c.do("topic describe orders --json")), &topic); err != nil {
		t.Fatal(err)
	}
	drained := topic.Partitions[0].Replicas[1]
	ended := make(chan error, 1)
	drainSlowly := func(throttle string) {
		go func() {
			_, err := runCluster("drain", fmt.Sprint(drained), "--throttle", throttle, "--bootstrap", c.Addr)
			ended <- err
		}()
		await.True(t, "a move that has copied something", func() bool {
			var moves []moveJSON
			err := json.Unmarshal([]byte(c.do("cluster moves --json")), &moves)
			return err == nil && len(moves) == 1 && moves[0].Copied > 0
		})
	}

	drainSlowly("10")
	c.produce(100) // the replicas that are in sync aren't throttled
	c.do("cluster moves --cancel")
	if err := <-ended; !errorSays(err, "were cancelled") {
		t.Fatalf("the cancelled drain returned %v", err)
	}
	c.awaitReplicas(2, inspect.Except([]int32{1, 2, 3}, topic.Partitions[0].Replicas)...)

	drainSlowly("20")
	c.do("cluster moves --throttle 0")
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	c.awaitReplicas(2, drained)

	c.do(fmt.Sprint("cluster undrain ", drained))
	began := time.Now()
	c.do(fmt.Sprint("topic alter orders --replication-factor 3 --throttle ", *topic.Size/3))
	if took := time.Since(began); took < 2*time.Second {
		t.Errorf("a move that was throttled to three seconds took %v", took)
	}
	c.checkRecords()
}

// The replicas of a dead broker are recreated by the controller, or by an operator who doesn't want to wait for it.
func TestDeadBrokerIsReplaced(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for name, heals := range map[string]bool{"healed": true, "drained": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startMovingCluster(t, 4, brokertest.Set("auto.partition.heal.enable", fmt.Sprint(heals)), brokertest.Set("partition.heal.timeout.ms", "1000"))
			c.do("topic create orders --partitions 8 --replication-factor 3")
			c.awaitReplicas(3)
			c.produce(1000)
			victim := c.Controller()
			dead := c.Node(victim).Running().NodeID()
			c.Addr = c.Addrs()[(victim+1)%c.Size()]
			c.Node(victim).Kill()
			if !heals {
				await.True(t, "a drain, once the cluster has noticed the death", func() bool {
					_, err := runCluster("drain", fmt.Sprint(dead), "--bootstrap", c.Addr, "--timeout", "3s")
					return err == nil
				})
			}
			c.awaitReplicas(3, dead)
			c.do(fmt.Sprint("cluster unregister ", dead))
			c.produce(100)
			c.checkRecords()
		})
	}
}

func TestChangedThrottleAppliesToLaterBatches(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := startMovingCluster(t, 3)
	for _, topic := range []string{"a", "b", "c"} { // two of them have a replica on broker 1
		c.do("topic create " + topic + " --partitions 1 --replication-factor 2")
		for range 3 {
			c.Run(rand.Text()+"\n", "produce", topic)
		}
	}
	ended := make(chan error, 1)
	go func() {
		_, err := runCluster("drain", "1", "--at-once", "1", "--throttle", "1", "--bootstrap", c.Addr)
		ended <- err
	}()
	awaitMove := func(other balance.Move, rate byteRate) (move balance.Move) {
		await.True(t, fmt.Sprint("a move at the rate ", rate), func() bool {
			p, err := readPlacement(t.Context(), &command.Session{Client: c.client})
			if err != nil || len(p.moving) != 1 {
				return false
			}
			move = p.inProgress()[0]
			return move.Topic != other.Topic && p.rates[partitionOf(move)] == rate
		})
		return move
	}
	first := awaitMove(balance.Move{}, 1)
	c.do("cluster moves --throttle 40")
	awaitMove(first, 40)
	c.do("cluster moves --throttle 0")
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
}
