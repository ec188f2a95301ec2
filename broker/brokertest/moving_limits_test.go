package brokertest_test

import (
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// The hosts of a movingCluster are the last bytes of loopback addresses.
const (
	floodHost      = 2
	firstLightHost = 3
)

// movingCluster is a cluster of three nodes, in which the test chooses the leaders.
type movingCluster struct {
	*brokertest.Cluster
	t     *testing.T
	log   sickNode
	conns map[[2]int]*wireConn // by host and node
}

// from returns a connection from a host to the node with an id.
func (c *movingCluster) from(host int, node int32) *wireConn {
	key := [2]int{host, int(node)}
	if c.conns[key] == nil {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(host))}, Timeout: testTimeout}
		conn, err := dialer.Dial("tcp", c.Node(int(node)-1).Addr())
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(func() { conn.Close() })
		c.conns[key] = &wireConn{conn, c.t}
	}
	return c.conns[key]
}

// ask sends a request about a group (kind 0) or a transactional id (kind 1) to its coordinator, until the answer is final.
func (c *movingCluster) ask(host int, kind int8, key string, send func(*wireConn) (code int16)) (err error) {
	c.t.Helper()
	await.True(c.t, "the coordinator of "+key+" answers", func() bool {
		found := c.from(host, 1).succeed(&kmsg.FindCoordinatorRequest{CoordinatorType: kind, CoordinatorKey: key}, 3)
		err = kerr.ErrorForCode(send(c.from(host, found.(*kmsg.FindCoordinatorResponse).NodeID)))
		return !kerr.IsRetriable(err)
	})
	return err
}

func (c *movingCluster) commit(host int, group string) error {
	return c.ask(host, 0, group, func(conn *wireConn) int16 {
		return conn.exchange(commitOf(group, "data"), 8).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	})
}

func (c *movingCluster) initID(host int, id string) (producer int64) {
	err := c.ask(host, 1, id, func(conn *wireConn) int16 {
		r := conn.exchange(&kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 1000}, 2).(*kmsg.InitProducerIDResponse)
		producer = r.ProducerID
		return r.ErrorCode
	})
	if err != nil {
		c.t.Fatalf("the transactional id %s: %v", id, err)
	}
	return producer
}

// produce writes the first batch of each of a number of producers to a partition of "data", and returns the last offset.
func (c *movingCluster) produce(leader, partition int32, first, count int) int64 {
	builder := record.NewBuilder(record.CodecNone)
	builder.Append(1, nil, nil, nil)
	r := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{{Topic: "data"}}}
	for n := range count {
		builder.SetProducer(int64(1e9+first+n), 0, 0)
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: partition, Records: builder.Build(nil)})
	}
	return c.from(1, leader).succeed(r, 9).(*kmsg.ProduceResponse).Topics[0].Partitions[count-1].BaseOffset
}

// lead makes leaders[p%3] the leader of partition p of each topic, and waits until all nodes know that.
func (c *movingCluster) lead(leaders [3]int32) {
	admin := c.from(1, 1)
	describe := &kmsg.MetadataRequest{}
	move := &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 30_000}
	for _, name := range []string{"data", metadata.OffsetsTopic, metadata.TransactionsTopic} {
		describe.Topics = append(describe.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		topic := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: name}
		for p := range int32(6) {
			first := leaders[p%3]
			topic.Partitions = append(topic.Partitions,
				kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p, Replicas: []int32{first, first%3 + 1, (first+1)%3 + 1}})
		}
		move.Topics = append(move.Topics, topic)
	}
	admin.succeed(move, 0)
	misplaced := func(t kmsg.MetadataResponseTopic) bool {
		return t.ErrorCode != 0 || slices.ContainsFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader != leaders[p.Partition%3]
		})
	}
	for node := range int32(3) {
		await.True(c.t, "the leaders have moved", func() bool {
			admin.exchange(&kmsg.ElectLeadersRequest{TimeoutMillis: 30_000}, 2)
			return !slices.ContainsFunc(c.from(1, node+1).exchange(describe, 9).(*kmsg.MetadataResponse).Topics, misplaced)
		})
	}
}

// One client floods a cluster with groups, transactional ids and producer ids, again after each move of the leaders. It must not
// gain by the moves, and the other clients must keep what they have and get more.
func TestLimitsWhereverTheLeadersAre(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	if attackerIP().String() == "127.0.0.1" {
		t.Skip("the system has only one loopback address")
	}
	const groups, ids = 120, 60 // for which the cluster has room; a group takes about 1,550 bytes
	c := &movingCluster{t: t, conns: map[[2]int]*wireConn{}}
	nodes := int32(0)
	c.Cluster = brokertest.StartCluster(t, 3, brokertest.InMemoryDisk(), brokertest.Set("max.group.bytes", fmt.Sprint(groups*1550)),
		brokertest.Set("max.transactional.ids", fmt.Sprint(ids)), brokertest.Set("max.producer.ids", fmt.Sprint(ids)),
		brokertest.Set("offsets.topic.num.partitions", "6"), brokertest.Set("transaction.state.log.num.partitions", "6"),
		brokertest.Set("broker.session.timeout.ms", "60000"), brokertest.Configure(func(config *broker.Config) {
			nodes++
			config.NodeID = nodes
			config.Logger = zerolog.New(&c.log).Level(zerolog.WarnLevel)
		}))
	c.from(1, 1).succeed(&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "data", NumPartitions: 6, ReplicationFactor: 3}}}, 7)
	if err := c.commit(floodHost, "old"); err != nil {
		t.Fatal(err)
	}
	oldID := c.initID(firstLightHost, "old")
	flooded := 0
	for round, leaders := range [][3]int32{{1, 2, 3}, {3, 3, 3}, {1, 2, 3}, {1, 1, 2}, {2, 2, 2}} {
		if round == 4 {
			c.Stop()
			c.Restart()
			clear(c.conns)
		}
		c.lead(leaders)
		if offset := c.produce(leaders[1], 1, 0, 1); offset != 0 {
			t.Errorf("leaders %v: the retry of a quiet producer was written again, at offset %d", leaders, offset)
		}
		c.produce(leaders[0], 0, round*2*ids, 2*ids)
		for n := range groups {
			if c.commit(floodHost, fmt.Sprint("flood-", round, "-", n)) == nil {
				flooded++
			}
			c.initID(floodHost, fmt.Sprint("flood-", round, "-", n))
		}
		if flooded < groups*4/10 || flooded > groups*6/10 {
			t.Errorf("leaders %v: the flood has %d groups, want about half of %d", leaders, flooded, groups)
		}
		await.True(t, "the flooded partition forgets producers", func() bool {
			r := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "data", Partitions: []int32{0}}}}
			return len(c.from(1, leaders[0]).succeed(r, 0).(*kmsg.DescribeProducersResponse).Topics[0].Partitions[0].ActiveProducers) <= ids
		})
		for n := range 3 {
			if err := c.commit(firstLightHost+n, fmt.Sprint("light-", round, "-", n)); err != nil {
				t.Errorf("leaders %v: a new group of another client: %v", leaders, err)
			}
		}
		c.initID(firstLightHost+1+round, fmt.Sprint("light-", round))
		if c.initID(firstLightHost, "old") != oldID {
			t.Errorf("leaders %v: the transactional id of another client has expired", leaders)
		}
		for _, epoch := range []int32{0, -1} { // a consumer next to the flood joins its group and leaves
			beat := joinOf("old", "consumer")
			beat.MemberEpoch = epoch
			if err := c.ask(floodHost, 0, "old", func(conn *wireConn) int16 {
				return conn.exchange(beat, 1).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode
			}); err != nil {
				t.Errorf("leaders %v: an existing group: %v", leaders, err)
			}
		}
	}
	if !c.log.logged(`"setting":"max.group.bytes","principal":"User:ANONYMOUS","ip":"127.0.0.2"`) {
		t.Error("the log does not name the flood")
	}
}
