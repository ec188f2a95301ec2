package brokertest_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
)

func init() {
	badInputClass("bad names", storeBadNames)
	badInputClass("producer ids", useProducerIDs)
	badInputClass("transactional ids", useTransactionalIDs)
	badInputClass("groups", createGroups)
	badInputClass("members of a classic group", joinClassicGroup)
	badInputClass("members of a consumer group", joinConsumerGroup)
}

// send returns the response to a request, and ends the test if there is none.
func (a *attack) send(c *wireConn, r kmsg.Request, version int16) kmsg.Response {
	a.t.Helper()
	response, err := c.request(r, version)
	a.must(err)
	return response
}

func (a *attack) commit(c *wireConn, group string) int16 {
	return a.send(c, commitOf(group, "bystander"), 8).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
}

func (a *attack) initTransactions(c *wireConn, id string) int16 {
	r := &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 1000}
	return a.send(c, r, 2).(*kmsg.InitProducerIDResponse).ErrorCode
}

// awaitTransactions waits until the broker, with oneTransactionPartition, coordinates transactions.
func (a *attack) awaitTransactions(c *wireConn) {
	a.send(c, &kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKey: "first"}, 3)
	await.True(a.t, "transactions are loaded", func() bool { return a.initTransactions(c, "first") == 0 })
}

const oneTransactionPartition = "transaction.state.log.num.partitions=1"

// measureLimit calls try n times. The broker must accept some and answer the others with refusal.
func (a *attack) measureLimit(n int, refusal *kerr.Error, try func(n int) (code int16)) {
	a.t.Helper()
	a.measure(func() {
		codes := map[int16]int{}
		for i := range n {
			codes[try(i)]++
		}
		if a.note = fmt.Sprintf("%d of %d accepted", codes[0], n); len(codes) != 2 || codes[0] == 0 || codes[refusal.Code] == 0 {
			a.t.Errorf("number of answers by error code: %v", codes)
		}
	})
}

func storeBadNames(a *attack) {
	metrics := brokertest.FreeAddress(a.t)
	a.start([]string{"admin.listener=" + metrics, fewGroupPartitions, oneTransactionPartition})
	a.awaitGroups()
	c := a.dial()
	a.awaitTransactions(c)
	a.measure(func() {
		for _, name := range slices.Concat(badNames[1:], []string{`\xff\xfe`, "\xff\xfd", "\u009b2J", strings.Repeat("\xff", 32767)}) {
			if codes := [...]int16{a.commit(c, name), a.initTransactions(c, name)}; codes != [2]int16{} {
				a.t.Errorf("%.20q: errors %v", name, codes)
			}
			join := &kmsg.JoinGroupRequest{Group: name, InstanceID: &name, ProtocolType: name, SessionTimeoutMillis: 60_000, Protocols: []kmsg.JoinGroupRequestProtocol{{Name: name}}}
			a.send(c, join, 5)
			beat := joinOf("consumers", name)
			beat.InstanceID, beat.RackID, beat.SubscribedTopicNames = &name, &name, []string{name, "bystander"}
			a.send(c, beat, 1)
			a.send(c, &kmsg.ApiVersionsRequest{ClientSoftwareName: name, ClientSoftwareVersion: name}, 3)
			a.send(c, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name}}}, 7)
		}
		if _, err := c.request(commitOf(strings.Repeat("x", 32768), "bystander"), 8); err == nil {
			a.t.Error("a name that no record can hold got an answer")
		}
	})
	response, err := http.Get("http://" + metrics + "/metrics")
	a.must(err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	a.must(err)
	if response.StatusCode != http.StatusOK || !strings.Contains(string(page), `group="\\xff\\xfe"`) {
		a.t.Errorf("/metrics: %s: %.500q", response.Status, page)
	}
	if text := string(page) + a.log(); !utf8.ValidString(text) || strings.ContainsAny(text, "\x00\x1b\u009b") || strings.Contains(text, `"level":"error"`) {
		a.t.Error("the metrics or the log have a raw name or an error")
	}
}

func useProducerIDs(a *attack) {
	a.start(sized([]string{"max.producer.ids.per.client=100"}, nil))
	a.createTopic("ids", 1, nil)
	c, builder := a.dial(), record.NewBuilder(record.CodecNone)
	builder.Append(time.Now().UnixMilli(), nil, nil, nil)
	send := func(first, count int, sequence int32) []kmsg.ProduceResponseTopicPartition {
		batches := make([]kmsg.ProduceRequestTopicPartition, count)
		for n := range batches {
			builder.SetProducer(int64(1e9+first+n), 0, sequence)
			batches[n].Records = builder.Build(nil)
		}
		r := &kmsg.ProduceRequest{Acks: 1, Topics: []kmsg.ProduceRequestTopic{{Topic: "ids", Partitions: batches}}}
		return a.send(c, r, 9).(*kmsg.ProduceResponse).Topics[0].Partitions
	}
	const atOnce = 100
	var answers []kmsg.ProduceResponseTopicPartition
	a.measureLimit(sized(300, 1_000_000), kerr.PolicyViolation, func(n int) int16 {
		if n%atOnce == 0 {
			answers = send(n, atOnce, 0)
		}
		return answers[n%atOnce].ErrorCode
	})
	a.expectWarning("max.producer.ids.per.client")
	if retry, next := send(0, 1, 0)[0], send(0, 1, 1)[0]; retry.ErrorCode != 0 || retry.BaseOffset != 0 || next.ErrorCode != 0 {
		a.t.Errorf("the oldest producer is forgotten or refused: %+v, %+v", retry, next)
	}
}

func useTransactionalIDs(a *attack) {
	a.start(append(sized([]string{"max.transactional.ids.per.client=5"}, nil), oneTransactionPartition))
	c := a.dial()
	a.awaitTransactions(c)
	a.measureLimit(sized(10, 12_000), kerr.PolicyViolation, func(n int) int16 { return a.initTransactions(c, fmt.Sprint("id-", n)) })
	a.must(kerr.ErrorForCode(a.initTransactions(c, "first"))) // it can still fence its predecessor
}

func createGroups(a *attack) {
	a.start(append(sized([]string{"max.group.bytes.per.client=10000"}, nil), fewGroupPartitions))
	a.awaitGroups()
	c := a.dial()
	a.measureLimit(sized(20, 50_000), kerr.PolicyViolation, func(n int) int16 { return a.commit(c, fmt.Sprint("group-", n)) })
	a.must(kerr.ErrorForCode(a.commit(c, "group-0")))
	if attackerIP().String() != "127.0.0.1" {
		offsets := kadm.Offsets{"bystander": {0: {Topic: "bystander"}}}
		a.must(kadm.NewClient(a.honest).CommitAllOffsets(testContext(a.t), "bystander", offsets))
	}
}

// joinClassicGroup joins on a new connection each time, because the responses wait for the rebalance.
func joinClassicGroup(a *attack) {
	limit := sized(5, 2000)
	a.start(append(sized([]string{"group.max.size=5", "group.initial.rebalance.delay.ms=600000"}, nil), fewGroupPartitions))
	a.awaitGroups()
	join := encode(&kmsg.JoinGroupRequest{Version: 3, Group: "crowd", ProtocolType: "x", SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "x", Metadata: make([]byte, 100)}}})
	a.measure(func() {
		for range sized(10, 10_000) {
			c := a.dial()
			_, _ = c.Write(join)
			time.Sleep(time.Millisecond) // only a quota limits the rate of connections
			c.Close()
		}
		members := 0
		await.True(a.t, "the group is full", func() bool {
			groups, _ := kadm.NewClient(a.honest).DescribeGroups(testContext(a.t), "crowd")
			members = len(groups["crowd"].Members)
			return members >= limit
		})
		// At full size a second rebalance begins. Old members stay until it ends (KIP-389).
		if a.note = fmt.Sprint(members, " members"); members > sized(1, 2)*limit {
			a.t.Error(a.note)
		}
	})
}

func joinOf(group, member string) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{Group: group, MemberID: member, RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{"bystander"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
}

func joinConsumerGroup(a *attack) {
	a.start(append(sized([]string{"group.consumer.max.size=5"}, nil), fewGroupPartitions))
	a.awaitGroups()
	c := a.dial()
	a.measureLimit(sized(10, 10_000), kerr.GroupMaxSizeReached, func(n int) int16 {
		return a.send(c, joinOf("crowd", fmt.Sprint("member-", n)), 1).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode
	})
}
