package brokertest_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// pipeline lists requests, by their names in pipelined, that a client sends in a single write. The last request must
// observe the effects of the earlier ones: its response, as JSON, must contain sees and must not contain misses.
type pipeline struct{ requests, sees, misses string }

// pipelined are requests: the API's name, a version and JSON. NAME is a name of the try's own.
// A topic with that name and one partition exists, unless the pipeline creates it.
var pipelined = map[string]string{
	"produce":          `Produce 9 {"Acks":1,"TimeoutMillis":9000,"Topics":[{"Topic":"NAME","Partitions":[{"Records":"RECORD"}]}]}`,
	"produce acks=all": `Produce 9 {"Acks":-1,"TimeoutMillis":9000,"Topics":[{"Topic":"NAME","Partitions":[{"Records":"RECORD"}]}]}`,
	"produce acks=0":   `Produce 9 {"Acks":0,"TimeoutMillis":9000,"Topics":[{"Topic":"NAME","Partitions":[{"Records":"RECORD"}]}]}`,
	"delete records":   `DeleteRecords 2 {"TimeoutMillis":9000,"Topics":[{"Topic":"NAME","Partitions":[{"Offset":-1}]}]}`,
	"latest offset":    `ListOffsets 7 {"ReplicaID":-1,"Topics":[{"Topic":"NAME","Partitions":[{"CurrentLeaderEpoch":-1,"Timestamp":-1}]}]}`,
	"earliest offset":  `ListOffsets 7 {"ReplicaID":-1,"Topics":[{"Topic":"NAME","Partitions":[{"CurrentLeaderEpoch":-1,"Timestamp":-2}]}]}`,
	"fetch":            `Fetch 11 {"ReplicaID":-1,"MaxBytes":9000,"SessionEpoch":-1,"Topics":[{"Topic":"NAME","Partitions":[{"CurrentLeaderEpoch":-1,"PartitionMaxBytes":9000}]}]}`,
	"poll":             `Fetch 11 {"ReplicaID":-1,"MaxWaitMillis":10,"MinBytes":1,"MaxBytes":9000,"SessionEpoch":-1,"Topics":[{"Topic":"NAME","Partitions":[{"CurrentLeaderEpoch":-1,"PartitionMaxBytes":9000}]}]}`,

	"create topic":      `CreateTopics 7 {"TimeoutMillis":9000,"Topics":[{"Topic":"NAME","NumPartitions":1,"ReplicationFactor":1}]}`,
	"delete topic":      `DeleteTopics 5 {"TimeoutMillis":9000,"TopicNames":["NAME"]}`,
	"create partitions": `CreatePartitions 3 {"TimeoutMillis":9000,"Topics":[{"Topic":"NAME","Count":3}]}`,
	"describe topic":    `Metadata 12 {"Topics":[{"Topic":"NAME"}]}`,
	"list topics":       `Metadata 12 {"Topics":null}`,
	"alter config":      `IncrementalAlterConfigs 1 {"Resources":[{"ResourceType":"TOPIC","ResourceName":"NAME","Configs":[{"Name":"retention.ms","Op":"SET","Value":"12345"}]}]}`,
	"replace config":    `AlterConfigs 2 {"Resources":[{"ResourceType":"TOPIC","ResourceName":"NAME","Configs":[{"Name":"retention.ms","Value":"12345"}]}]}`,
	"describe config":   `DescribeConfigs 4 {"Resources":[{"ResourceType":"TOPIC","ResourceName":"NAME","ConfigNames":["retention.ms"]}]}`,

	"create topic to keep": `CreateTopics 7 {"TimeoutMillis":9000,"Topics":[{"Topic":"NAME","NumPartitions":1,"ReplicationFactor":1,"Configs":[{"Name":"cleanup.policy","Value":""}]}]}`,
	"keep topic":           `IncrementalAlterConfigs 1 {"Resources":[{"ResourceType":"TOPIC","ResourceName":"NAME","Configs":[{"Name":"cleanup.policy","Op":"SET","Value":""}]}]}`,
	"describe policy":      `DescribeConfigs 4 {"Resources":[{"ResourceType":"TOPIC","ResourceName":"NAME","ConfigNames":["cleanup.policy"]}]}`,

	"commit offset":    `OffsetCommit 8 {"Group":"NAME","Generation":-1,"Topics":[{"Topic":"NAME","Partitions":[{"Offset":7,"LeaderEpoch":-1}]}]}`,
	"committed offset": `OffsetFetch 8 {"Groups":[{"Group":"NAME","Topics":[{"Topic":"NAME","Partitions":[0]}]}]}`,
	"delete offset":    `OffsetDelete 0 {"Group":"NAME","Topics":[{"Topic":"NAME","Partitions":[{}]}]}`,
	"join group":       `ConsumerGroupHeartbeat 1 {"Group":"NAME","MemberID":"member","RebalanceTimeoutMillis":60000,"SubscribedTopicNames":["NAME"],"Topics":[]}`,
	"describe group":   `ConsumerGroupDescribe 1 {"Groups":["NAME"]}`,
	"delete group":     `DeleteGroups 2 {"Groups":["NAME"]}`,
	"list groups":      `ListGroups 4 {}`,

	"find group":           `FindCoordinator 3 {"CoordinatorKey":"NAME","CoordinatorType":0}`,
	"find transaction":     `FindCoordinator 3 {"CoordinatorKey":"NAME","CoordinatorType":1}`,
	"init producer":        `InitProducerID 4 {"TransactionalID":"NAME","TransactionTimeoutMillis":60000,"ProducerID":-1,"ProducerEpoch":-1}`,
	"describe transaction": `DescribeTransactions 0 {"TransactionalIDs":["NAME"]}`,
}

// leaderPipelines have to be sent to the leader of the partition or to the coordinator.
var leaderPipelines = []pipeline{
	{"produce, latest offset", `"Offset":1,`, ""},
	{"produce acks=all, latest offset", `"Offset":1,`, ""},
	{"produce acks=0, latest offset", `"Offset":1,`, ""},
	{"produce, produce acks=0, produce acks=all, produce, latest offset", `"Offset":4,`, ""},
	{"produce, fetch", `"HighWatermark":1,"LastStableOffset":1,`, `"RecordBatches":null`},
	{"produce, delete records, earliest offset", `"Offset":1,`, ""},
	{"create topic, produce, latest offset", `"Offset":1,`, ""},
	{"poll, produce, latest offset", `"Offset":1,`, ""},
	{"commit offset, committed offset", `"Offset":7,`, ""},
	{"commit offset, delete offset, committed offset", `"Offset":-1,`, ""},
	{"commit offset, list groups", `"NAME"`, ""},
	{"commit offset, delete group, list groups", `"Groups":`, `"NAME"`},
	{"join group, describe group", `"MemberID":"member"`, ""},
	{"init producer, describe transaction", `"State":"Empty"`, ""},
}

// metadataPipelines can be sent to any node.
var metadataPipelines = []pipeline{
	{"create topic, describe topic", `"ErrorCode":0,"Topic":"NAME"`, ""},
	{"create topic, list topics", `"Topic":"NAME"`, ""},
	{"create topic, describe config", `"Value":"604800000"`, ""},
	{"delete topic, describe topic", `"ErrorCode":3,"Topic":"NAME"`, ""},
	{"delete topic, list topics", `"Topics":`, `"NAME"`},
	{"create partitions, describe topic", `"Partition":2,`, ""},
	{"alter config, describe config", `"Value":"12345"`, ""},
	{"replace config, describe config", `"Value":"12345"`, ""},
	{"create topic to keep, describe policy", `"Name":"cleanup.policy","Value":""`, ""},
	{"keep topic, describe policy", `"Name":"cleanup.policy","Value":""`, ""},
}

func TestPipelinedRequestsTakeEffectInOrder(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "all leaders and coordinators have to be at one address")
	b := brokertest.Start(t)
	c := dialRaw(t, b.Dial, b.Addr())
	await.True(t, "the coordinators are there", func() bool {
		return strings.Contains(c.pipeline("any", "create topic, find group, commit offset, committed offset"), `"Offset":7,`) &&
			strings.Contains(c.pipeline("any", "find transaction, init producer"), `"ErrorCode":0`)
	})
	for _, p := range slices.Concat(leaderPipelines, metadataPipelines) {
		t.Run(p.requests, func(t *testing.T) { p.test(t, c, "t") })
	}
}

// TestPipelinedChangesAreSeenOnEachNode has changes made by the active controller, which is
// another node for two of the three connections.
func TestPipelinedChangesAreSeenOnEachNode(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for i, addr := range brokertest.StartCluster(t, 3).Addrs() {
		c := dialRaw(t, new(net.Dialer).DialContext, addr)
		for _, p := range metadataPipelines {
			t.Run(fmt.Sprintf("node %d/%s", i+1, p.requests), func(t *testing.T) { p.test(t, c, fmt.Sprint("n", i+1)) })
		}
	}
}

// TestAcknowledgedRecordsAreVisible reads each record over another connection as soon as its
// producer knows that it was written.
func TestAcknowledgedRecordsAreVisible(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "the leader has to be at the one address")
	b := brokertest.Start(t)
	producer, reader := dialRaw(t, b.Dial, b.Addr()), dialRaw(t, b.Dial, b.Addr())
	for i, produce := range []string{"produce", "produce acks=all"} {
		name := fmt.Sprint("visible-", i)
		producer.pipeline(name, "create topic")
		for n := 1; n <= slow.Rounds(40, 200); n++ {
			producer.pipeline(name, produce)
			if got, want := reader.pipeline(name, "latest offset"), fmt.Sprintf(`"Offset":%d,`, n); !strings.Contains(got, want) {
				t.Fatalf("%s: ListOffsets answers %s, want %s", produce, got, want)
			}
			if got, want := reader.pipeline(name, "fetch"), fmt.Sprintf(`"HighWatermark":%d,`, n); !strings.Contains(got, want) {
				t.Fatalf("%s: Fetch answers %s, want %s", produce, got, want)
			}
		}
	}
}

// test sends the pipeline several times.
func (p *pipeline) test(t *testing.T, c *wireConn, prefix string) {
	c.t = t
	words := strings.NewReplacer(", ", "-", " ", "-", "=", "-").Replace(p.requests)
	for try := range slow.Rounds(2, 30) {
		name := fmt.Sprintf("%s-%s-%d.", prefix, words, try)
		if !strings.Contains(p.requests, "create topic") {
			c.pipeline(name, "create topic")
		}
		got := c.pipeline(name, p.requests)
		if sees := strings.ReplaceAll(p.sees, "NAME", name); !strings.Contains(got, sees) {
			t.Fatalf("try %d: the last request does not see %s: %s", try+1, sees, got)
		}
		if misses := strings.ReplaceAll(p.misses, "NAME", name); misses != "" && strings.Contains(got, misses) {
			t.Fatalf("try %d: the last request still sees %s: %s", try+1, misses, got)
		}
	}
}

func dialRaw(t *testing.T, dial func(context.Context, string, string) (net.Conn, error), addr string) *wireConn {
	t.Helper()
	c, err := dial(testContext(t), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &wireConn{c, t}
}

// pipeline sends requests in one write and returns the last answer as JSON.
func (c *wireConn) pipeline(name, list string) (last string) {
	c.t.Helper()
	builder := record.NewBuilder(record.CodecNone)
	builder.Append(1_700_000_000_000, nil, []byte("value"), nil)
	fill := strings.NewReplacer("NAME", name, "RECORD", base64.StdEncoding.EncodeToString(builder.Build(nil)))
	var frames bytes.Buffer
	var requests []kmsg.Request
	for which := range strings.SplitSeq(list, ", ") {
		parts := strings.SplitN(fill.Replace(pipelined[which]), " ", 3)
		request := requestNamed(parts[0])
		version, _ := strconv.Atoi(parts[1])
		if request == nil || json.Unmarshal([]byte(parts[2]), request) != nil {
			c.t.Fatalf("%q: no such request", which)
		}
		request.SetVersion(int16(version))
		requests = append(requests, request)
		frames.Write(encode(request))
	}
	if _, err := c.Write(frames.Bytes()); err != nil {
		c.t.Fatal(err)
	}
	for _, request := range requests {
		if produce, ok := request.(*kmsg.ProduceRequest); ok && produce.Acks == 0 {
			continue
		}
		response, err := c.answer(request)
		if err != nil {
			c.t.Fatalf("answer to %s: %v", kmsg.NameForKey(request.Key()), err)
		}
		text, err := json.Marshal(response)
		if err != nil {
			c.t.Fatal(err)
		}
		last = string(text)
	}
	return last
}

func requestNamed(name string) kmsg.Request {
	for key := range int16(kmsg.MaxKey + 1) {
		if kmsg.NameForKey(key) == name {
			return kmsg.RequestForKey(key)
		}
	}
	return nil
}
