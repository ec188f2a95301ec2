package inspect

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/health"
	"github.com/leatlog/leat/internal/kafka/logcheck"
)

func TestFullDisksOfKafkaBrokers(t *testing.T) {
	var c Cluster
	for _, used := range []int64{89, 90, 97} {
		c.Brokers = append(c.Brokers, &Broker{State: "up", Directories: []LogDir{{Free: new(100 - used), Disk: new(int64(100))}}})
	}
	if got := c.Problems(); len(got) != 2 || !strings.HasSuffix(got[0].Title, "90% full") || got[1].Severity != Critical {
		t.Errorf("got %+v", got)
	}
}

func TestProblemsNameOnlyVisibleTopics(t *testing.T) {
	b := &Broker{ID: 2, State: "up",
		truncated: []logcheck.Truncated{{Topic: "secret", Dir: "/d/truncated/0/secret-0"}, {Topic: "orders", Dir: "/d/truncated/1/orders-0"}},
		health:    &health.Report{Stuck: health.Partitions{"secret": 5, "orders": 1}, UnderMinISR: health.Partitions{"secret": 1}}}
	c := Cluster{Brokers: []*Broker{b}, Topics: map[string]*client.Topic{"orders": {}}}
	got := c.Problems()
	if len(got) != 2 {
		t.Fatalf("got %+v", got)
	}
	if got[0].Severity != Critical || !strings.Contains(got[0].Action, "leat log repair /d/truncated/1/orders-0") {
		t.Errorf("truncated records: %+v", got[0])
	}
	if got[1].Title != "1 partition with a stuck transaction" || got[1].Detail != "Topics: orders" {
		t.Errorf("stuck transaction: %+v", got[1])
	}
}

func TestAdviceNamesTheKnownCauseOfALaggingReplica(t *testing.T) {
	b := &Broker{ID: 2, State: "up", health: &health.Report{NotCopying: health.Partitions{"orders": 1}, CopyError: "base offset 3"}}
	c := Cluster{Brokers: []*Broker{b}, Topics: map[string]*client.Topic{
		"orders": {Partitions: []client.PartitionState{{Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1}}}}}}
	got := c.Problems()
	if len(got) != 2 || strings.Contains(got[0].Action, "network") || !strings.Contains(got[1].Action, "base offset 3") {
		t.Errorf("got %+v", got)
	}
}
