package brokertest_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
)

// The error codes in this file are those of Apache Kafka 4.4.

func TestApiVersionsChecksTheNode(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "it needs the id of the node at the address")
	b := brokertest.Start(t)
	cluster := b.ClusterID()
	node := b.Running().NodeID()
	for _, test := range []struct {
		cluster *string
		node    int32
		want    error
	}{
		{nil, -1, nil},
		{&cluster, node, nil},
		{&cluster, node + 1, kerr.RebootstrapRequired},
		{new("other"), node, kerr.RebootstrapRequired},
		{nil, node, kerr.InvalidRequest},
		{&cluster, -1, kerr.InvalidRequest},
	} {
		r := &kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1", ClusterID: test.cluster, NodeID: test.node}
		response := connectAs(t, b.Addr(), "").exchange(r, 5).(*kmsg.ApiVersionsResponse)
		if err := kerr.ErrorForCode(response.ErrorCode); err != test.want || (err == nil) != (len(response.ApiKeys) > 0) {
			t.Errorf("%+v: %v with %d APIs", test, err, len(response.ApiKeys))
		}
	}
}

func TestTxnOffsetCommitByTopicID(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "it sends all requests to one address")
	b := brokertest.Start(t)
	c := newClient(t, b)
	created, err := kadm.NewClient(c).CreateTopic(testContext(t), 1, 1, nil, "in")
	if err != nil {
		t.Fatal(err)
	}
	producer := ask[*kmsg.InitProducerIDResponse](t, c, &kmsg.InitProducerIDRequest{TransactionalID: new("t"), TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1})
	await.True(t, "the member has joined", func() bool { // the coordinator can still be loading
		return ask[*kmsg.ConsumerGroupHeartbeatResponse](t, c, &kmsg.ConsumerGroupHeartbeatRequest{Group: "next", MemberID: "member", RebalanceTimeoutMillis: 60_000,
			SubscribedTopicNames: []string{"in"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}).ErrorCode == 0
	})
	raw := connectAs(t, b.Addr(), "")
	for _, test := range []struct {
		version       int16
		group, member string
		generation    int32
		topic         [16]byte
		partition     int32
		want          error
	}{
		{6, "g", "", -1, created.ID, 0, nil},
		{6, "g", "", -1, [16]byte{1}, 0, kerr.UnknownTopicID},
		{6, "g", "", -1, created.ID, 5, kerr.UnknownTopicOrPartition},
		{6, "missing", "member", 3, created.ID, 0, kerr.GroupIDNotFound},
		{5, "missing", "member", 3, created.ID, 0, kerr.IllegalGeneration},
		{6, "next", "member", 77, created.ID, 0, kerr.StaleMemberEpoch},
		{5, "next", "member", 77, created.ID, 0, kerr.IllegalGeneration},
	} {
		r := &kmsg.TxnOffsetCommitRequest{TransactionalID: "t", ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch,
			Group: test.group, MemberID: test.member, Generation: test.generation, Topics: []kmsg.TxnOffsetCommitRequestTopic{{
				Topic: "in", TopicID: test.topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: test.partition, Offset: 7}}}}}
		var topic kmsg.TxnOffsetCommitResponseTopic
		await.True(t, "the coordinator of the group is loaded", func() bool {
			topic = raw.exchange(r, test.version).(*kmsg.TxnOffsetCommitResponse).Topics[0]
			err = kerr.ErrorForCode(topic.Partitions[0].ErrorCode)
			return err != kerr.CoordinatorLoadInProgress && err != kerr.NotCoordinator
		})
		if err != test.want || (test.version == 6 && topic.TopicID != test.topic) {
			t.Errorf("%+v: %v for topic %v", test, err, topic.TopicID)
		}
	}
	ask[*kmsg.EndTxnResponse](t, c, &kmsg.EndTxnRequest{TransactionalID: "t", ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch, Commit: true})
	await.True(t, "the offset is committed under the name of the topic", func() bool {
		offset, code := stableOffset(t, c)
		return offset == 7 && code == 0
	})
}
