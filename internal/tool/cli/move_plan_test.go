package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/client"
)

// placementOf returns five brokers with empty disks, and the topic "orders" with all replicas in sync.
func placementOf(partitions ...[]int32) *placement {
	orders := &client.Topic{}
	for _, replicas := range partitions {
		orders.Partitions = append(orders.Partitions, client.PartitionState{Leader: replicas[0], Replicas: replicas, ISR: replicas})
	}
	p := &placement{topics: map[string]*client.Topic{"orders": orders}}
	for id := range int32(5) {
		p.brokers = append(p.brokers, client.BrokerInfo{ID: id})
		p.dirs = append(p.dirs, kadm.DescribedLogDir{Broker: id, TotalBytes: 1000, UsableBytes: 1000})
	}
	return p
}

func errorSays(err error, text string) bool { return err != nil && strings.Contains(err.Error(), text) }

func TestPlansWithDeadBrokers(t *testing.T) {
	p := placementOf([]int32{0, 1, 4}, []int32{1})
	p.brokers[1].Fenced = true
	p.brokers = p.brokers[:4] // broker 4 was unregistered
	p.topics["orders"].Partitions[1].Leader = -1
	if _, err := p.planRebalance(); !errorSays(err, "broker 1 is down") {
		t.Errorf("rebalance: %v", err)
	}
	if plan, err := p.planDrain(1); err != nil || len(plan.moves) != 1 || !errorSays(plan.incomplete, "orders-1 can't be moved") {
		t.Errorf("drain the fenced broker: %+v, %v", plan, err)
	}
	if plan, err := p.planDrain(4); err != nil || len(plan.moves) != 1 || plan.incomplete != nil {
		t.Errorf("drain the unregistered broker: %+v, %v", plan, err)
	}
}

func TestPlansWithFullDisks(t *testing.T) {
	p := placementOf([]int32{0}, []int32{0})
	p.dirs[0].Topics = kadm.DescribedLogDirTopics{"orders": {0: {Topic: "orders", Size: 950}, 1: {Topic: "orders", Partition: 1, Size: 950}}}
	if plan, err := p.planRebalance(); err != nil || len(plan.moves) != 0 || !errorSays(plan.incomplete, "free some space") {
		t.Errorf("rebalance: %+v, %v", plan, err)
	}
	if _, err := p.planFactor([]string{"orders"}, 2); !errorSays(err, "needs 2 brokers, but only 1") {
		t.Errorf("more replicas: %v", err)
	}
	p.dirs[3].UsableBytes = 2000
	if plan, err := p.planRebalance(); err != nil || len(plan.moves) != 1 || plan.incomplete != nil {
		t.Errorf("rebalance with more space: %+v, %v", plan, err)
	}
}

func TestLowerFactorDropsTheReplicaThatIsDown(t *testing.T) {
	p := placementOf([]int32{0, 1, 2})
	p.topics["orders"].Partitions[0].ISR = []int32{0, 1}
	p.brokers[2].Fenced = true
	if plan, err := p.planFactor([]string{"orders"}, 2); err != nil || !slices.Equal(plan.moves[0].To, []int32{0, 1}) {
		t.Errorf("with a replica that is down: %+v, %v", plan, err)
	}
}

func TestMoveThatWaitsForAnOldReplicaSaysSo(t *testing.T) {
	p := placementOf([]int32{3, 1, 0})
	p.brokers[1].Fenced = true
	m := balance.Move{Topic: "orders", From: []int32{0, 1}, To: []int32{3, 1}}
	p.moving = map[client.Partition]balance.Move{partitionOf(m): m}
	p.topics["orders"].Partitions[0].ISR = []int32{0}
	if obstacle := p.obstacle(m); obstacle != "" {
		t.Errorf("while it copies: %q", obstacle)
	}
	p.topics["orders"].Partitions[0].ISR = []int32{0, 3}
	if obstacle := p.obstacle(m); !strings.Contains(obstacle, "broker 1 is down") {
		t.Errorf("after it has copied: %q", obstacle)
	}
}
