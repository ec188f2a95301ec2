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

// measureLimit calls try n times. The broker must accept some and answer the others with refusal. After a restart,
// it must accept as many: those that exist, and no more.
func (a *attack) measureLimit(n int, refusal *kerr.Error, try func(n int) (code int16)) {
	a.t.Helper()
	a.measure(func() {
		codes := map[int16]int{}
		for i := range n {
			codes[try(i)]++
		}
		a.note = fmt.Sprintf("%d of %d accepted", codes[0], n)
		if len(codes) != 2 || codes[0] == 0 || codes[refusal.Code] == 0 {
			a.t.Errorf("number of answers by error code: %v", codes)
		}
		if a.round > 0 && codes[0] != a.accepted {
			a.t.Errorf("%s, but %d before the restart", a.note, a.accepted)
		}
		a.accepted = codes[0]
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
			beat.InstanceID = &name
			beat.RackID = &name
			beat.SubscribedTopicNames = []string{name, "bystander"}
			a.send(c, beat, 1)
			a.send(c, &kmsg.ApiVersionsRequest{ClientSoftwareName: name, ClientSoftwareVersion: name}, 3)
			a.send(c, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name}}}, 7)
			// The error messages of these responses repeat the name, and must still fit into a string.
			unknown := "?" + name[1:]
			a.send(c, &kmsg.DescribeGroupsRequest{Groups: []string{unknown}}, 6)
			a.send(c, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{unknown}}, 1)
			a.send(c, &kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: name}}}, 0)
			resources := []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: name}}
			a.send(c, &kmsg.DescribeConfigsRequest{Resources: resources}, 4)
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

// useProducerIDs floods a partition with new producers. Its oldest ones must give way, and not those of other partitions.
func useProducerIDs(a *attack) {
	limit := sized(100, 50_000)
	a.start([]string{fmt.Sprint("max.producer.ids=", limit)})
	a.allow(sized(0, 100<<20)) // the ids of one second
	a.createTopic("ids", 1, nil)
	a.createTopic("quiet", 1, nil)
	from := a.dialEach()
	builder := record.NewBuilder(record.CodecNone)
	builder.Append(time.Now().UnixMilli(), nil, nil, nil)
	const atOnce = 100
	send := func(topic string, first, count int) (offset int64) {
		batches := make([]kmsg.ProduceRequestTopicPartition, count)
		for n := range batches {
			builder.SetProducer(int64(1e9+first+n), 0, 0)
			batches[n].Records = builder.Build(nil)
		}
		r := &kmsg.ProduceRequest{Acks: 1, Topics: []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: batches}}}
		for _, p := range a.send(from(first/atOnce), r, 9).(*kmsg.ProduceResponse).Topics[0].Partitions {
			a.must(kerr.ErrorForCode(p.ErrorCode))
			offset = p.BaseOffset
		}
		return offset
	}
	send("quiet", 0, 1)
	ids := sized(1000, 2_000_000)
	end := (a.round + 1) * ids
	a.measure(func() {
		for n := end - ids; n < end; n += atOnce {
			send("ids", n, atOnce)
		}
		await.True(a.t, "the partition forgets producers", func() bool {
			r := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "ids", Partitions: []int32{0}}}}
			return len(a.send(from(0), r, 0).(*kmsg.DescribeProducersResponse).Topics[0].Partitions[0].ActiveProducers) <= limit
		})
	})
	a.expectWarning("max.producer.ids")
	if quiet, newest := send("quiet", 0, 1), send("ids", end-1, 1); quiet != 0 || newest != int64(end-1) {
		a.t.Errorf("retries got the offsets %d and %d, want 0 and %d", quiet, newest, end-1)
	}
}

// useTransactionalIDs takes many more ids than the broker has room for. The idle id of another client must stay.
func useTransactionalIDs(a *attack) {
	limit := sized(20, 10_000)
	a.start([]string{fmt.Sprint("max.transactional.ids=", limit), oneTransactionPartition})
	from := a.dialEach()
	a.awaitTransactions(from(0))
	if a.round == 0 {
		a.must(kerr.ErrorForCode(a.initTransactions(connectAs(a.t, a.address, ""), "honest")))
	}
	a.measure(func() {
		for n := range 3 * limit {
			a.must(kerr.ErrorForCode(a.initTransactions(from(n), fmt.Sprint("id-", a.round, "-", n))))
		}
	})
	a.expectWarning("max.transactional.ids")
	ids, err := kadm.NewClient(a.honest).ListTransactions(testContext(a.t), nil, nil)
	a.must(err)
	if _, kept := ids["honest"]; len(ids) > limit || (!kept && attackerIP().String() != "127.0.0.1") {
		a.t.Errorf("the broker has %d ids; that of the other client: %v", len(ids), kept)
	}
}

// createGroups leaves unused groups behind. A consumer at the same address must still get into its old group.
func createGroups(a *attack) {
	a.start([]string{fmt.Sprint("max.group.bytes=", sized(30_000, stateBudget)), fewGroupPartitions})
	a.awaitGroups()
	from := a.dialEach()
	consume := func() {
		for _, epoch := range []int32{0, -1} { // it joins and leaves
			beat := joinOf("billing", "consumer")
			beat.MemberEpoch = epoch
			a.must(failure(from(0).request(beat, 1)))
		}
		a.must(kerr.ErrorForCode(a.commit(from(0), "billing")))
	}
	consume()
	a.measureLimit(sized(30, 50_000), kerr.PolicyViolation, func(n int) int16 { return a.commit(from(n), fmt.Sprint("group-", n)) })
	consume()
	if attackerIP().String() != "127.0.0.1" {
		offsets := kadm.Offsets{"bystander": {0: {Topic: "bystander"}}}
		a.must(kadm.NewClient(a.honest).CommitAllOffsets(testContext(a.t), "bystander", offsets))
	}
}

// joinClassicGroup joins on a new connection each time, because the responses wait for the rebalance.
func joinClassicGroup(a *attack) {
	limit := sized(5, 2000)
	a.start(append(sized([]string{"group.initial.rebalance.delay.ms=600000"}, nil), fmt.Sprint("group.max.size=", limit), fewGroupPartitions))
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
		a.note = fmt.Sprint(members, " members")
		if members > limit {
			a.t.Error(a.note)
		}
	})
}

func joinOf(group, member string) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{Group: group, MemberID: member, RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{"bystander"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
}

func joinConsumerGroup(a *attack) {
	// The members send no heartbeats, and on a busy machine the first ones would expire before the group is full.
	longSessions := []string{"group.consumer.session.timeout.ms=1800000", "group.consumer.max.session.timeout.ms=1800000"}
	a.start(slices.Concat(sized([]string{"group.consumer.max.size=5"}, nil), longSessions, []string{fewGroupPartitions}))
	a.awaitGroups()
	from := a.dialEach()
	a.measureLimit(sized(10, 12_000), kerr.GroupMaxSizeReached, func(n int) int16 {
		return a.send(from(n), joinOf("crowd", fmt.Sprint("member-", n)), 1).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode
	})
}
