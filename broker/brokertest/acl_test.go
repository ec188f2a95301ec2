package brokertest_test

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// refused checks that a request gets an error, as render writes it.
func (c *wireConn) refused(r kmsg.Request, version int16, err string) {
	c.t.Helper()
	if got := render(reflect.ValueOf(c.exchange(r, version)), false); !strings.Contains(got, "error="+err) {
		c.t.Errorf("%s version %d: want the error %s, got %s", kmsg.NameForKey(r.Key()), version, err, got)
	}
}

func TestFetchSessionsFollowACLs(t *testing.T) {
	t.Parallel()
	address := startWithACLs(t)
	admin := connectAs(t, address, "admin")
	alice := connectAs(t, address, "alice")
	bob := connectAs(t, address, "bob")
	ids := requestMaker{secretName: admin.create(secretName)}
	admin.permit("alice", "allow read topic secret")
	fetch := ids.about(kmsg.Fetch, secretName).(*kmsg.FetchRequest)
	fetch.SessionEpoch = 0
	fetch.SessionID = alice.succeed(fetch, 12).(*kmsg.FetchResponse).SessionID

	fetch.Topics = nil
	fetch.SessionEpoch = -1
	bob.succeed(fetch, 12) // would close his own session
	fetch.SessionEpoch = 1
	bob.refused(fetch, 12, "FETCH_SESSION_ID_NOT_FOUND")
	admin.permit("alice")
	alice.refused(fetch, 12, "TOPIC")
}

func TestCachedMetadataIsNotShared(t *testing.T) {
	t.Parallel()
	address := startWithACLs(t, "allow.everyone.if.no.acl.found=true")
	admin, alice := connectAs(t, address, "admin"), connectAs(t, address, "alice")
	admin.create("secret_plan")
	admin.create("public")
	admin.permit("bob", "allow read topic secret_plan")
	for i, c := range []*wireConn{alice, admin, alice} {
		if topics := c.succeed(&kmsg.MetadataRequest{}, 12).(*kmsg.MetadataResponse).Topics; len(topics) != 1+i%2 || *topics[0].Topic != "public" {
			t.Errorf("request %d: %s", i, render(reflect.ValueOf(topics), false))
		}
	}
	collision := alice.exchange(requestMaker{}.about(kmsg.CreateTopics, "secret.plan"), 7).(*kmsg.CreateTopicsResponse).Topics[0]
	if collision.ErrorCode == 0 || strings.Contains(*collision.ErrorMessage, "secret_plan") {
		t.Errorf("a colliding name: %+v", collision)
	}
}

func TestInternalTopicsNeedClusterAction(t *testing.T) {
	t.Parallel()
	address := startWithACLs(t)
	admin, alice := connectAs(t, address, "admin"), connectAs(t, address, "alice")
	admin.succeed(&kmsg.FindCoordinatorRequest{CoordinatorKey: "group"}, 3)
	ids := requestMaker{metadata.ClusterTopic: metadata.ClusterTopicID}
	admin.permit("alice", "allow all topic *", "allow alter cluster *")
	alice.refused(ids.about(kmsg.Fetch, metadata.ClusterTopic), 12, "TOPIC")
	alice.refused(ids.about(kmsg.Fetch, metadata.ClusterTopic), 13, "TOPIC")
	alice.refused(ids.about(kmsg.ListOffsets, metadata.ClusterTopic), 7, "TOPIC")

	forged := ids.about(kmsg.Produce, metadata.OffsetsTopic)
	forged.SetVersion(9)
	if _, err := alice.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("__admin_client")).AppendRequest(nil, forged, 1)); err != nil {
		t.Fatal(err)
	}
	if response, err := alice.answer(forged); err != nil || !strings.Contains(render(reflect.ValueOf(response), false), "INVALID_TOPIC") {
		t.Errorf("a write to %s: %+v, %v", metadata.OffsetsTopic, response, err)
	}

	admin.permit("alice", "allow cluster-action cluster *")
	first := ids.about(kmsg.ListOffsets, metadata.ClusterTopic).(*kmsg.ListOffsetsRequest)
	fetch := ids.about(kmsg.Fetch, metadata.ClusterTopic).(*kmsg.FetchRequest)
	first.Topics[0].Partitions[0].Timestamp = -2
	fetch.Topics[0].Partitions[0].FetchOffset = alice.succeed(first, 7).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset
	alice.succeed(fetch, 13)
}

func TestRegularExpressionsFollowACLs(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, aclOptions("node.id=1")...)
	admin, alice := connectAs(t, b.Addr(), "admin"), connectAs(t, b.Addr(), "alice")
	names := map[[16]byte]string{admin.create("t1"): "t1", admin.create("t2"): "t2"}
	admin.succeed(&kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}, 3)
	beat := kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: "alice", RebalanceTimeoutMillis: 60_000, SubscribedTopicRegex: new("t.*"),
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	other := beat
	other.MemberID = "admin"
	other.SubscribedTopicRegex = new("nothing")
	expect := func(want ...string) {
		t.Helper()
		// The heartbeat of a super user must not decide what alice gets.
		other.MemberEpoch = admin.succeed(&other, 1).(*kmsg.ConsumerGroupHeartbeatResponse).MemberEpoch
		for range 2 {
			response := alice.succeed(&beat, 1).(*kmsg.ConsumerGroupHeartbeatResponse)
			beat.MemberEpoch = response.MemberEpoch
			beat.Topics = beat.Topics[:0]
			var got []string
			for _, topic := range response.Assignment.Topics {
				got = append(got, names[topic.TopicID])
				beat.Topics = append(beat.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic(topic))
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Fatalf("assigned %v, want %v", got, want)
			}
		}
	}
	admin.permit("alice", "allow read group g", "allow read topic t1")
	expect("t1")
	admin.permit("alice", "allow read group g", "allow read topic t+")
	expect("t1", "t2")
	admin.permit("alice", "allow read group g", "allow read topic t2", "allow read topic t3")
	expect("t2")
	b.Stop()
	b.Restart()
	admin, alice = connectAs(t, b.Addr(), "admin"), connectAs(t, b.Addr(), "alice")
	names[admin.create("t3")] = "t3"
	expect("t2", "t3")
}

// TestACLsInACluster checks changes that a node forwards, and a node that is only a controller.
func TestACLsInACluster(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	gossip := brokertest.FreeAddress(t)
	first := brokertest.Start(t, aclOptions("gossip.listener="+gossip)...)
	admin := connectAs(t, first.Addr(), "admin")
	admin.permit("alice", "allow describe cluster *")
	second := brokertest.Start(t, aclOptions("gossip.listener="+brokertest.FreeAddress(t), "gossip.join="+gossip, "process.roles="+broker.ControllerRole,
		"allow.everyone.if.no.acl.found=true")...)
	alice := connectAs(t, second.Addr(), "alice")
	alice.refused(aclsOf("alice", "allow all topic *"), 3, "CLUSTER")

	forwarded := connectAs(t, second.Addr(), "admin")
	forwarded.permit("alice", "allow alter-configs cluster *")
	alice.succeed(quotaRequest("user=bob", "producer_byte_rate", 1000), 0)
	await.True(t, "the first node has the ACL and the quota", func() bool {
		return len(connectAs(t, first.Addr(), "alice").succeed(&kmsg.DescribeClientQuotasRequest{}, 1).(*kmsg.DescribeClientQuotasResponse).Entries) == 1
	})
}

// Two of the nodes must ask the third for the current ACLs before they are ready.
func TestDedicatedControllersStartWithACLs(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	gossip := []string{brokertest.FreeAddress(t), brokertest.FreeAddress(t), brokertest.FreeAddress(t)}
	var starting sync.WaitGroup
	for _, address := range gossip {
		config := broker.Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Gossip: address, Join: gossip, BootstrapExpect: len(gossip),
			Roles: []string{broker.ControllerRole}}
		noError(t, config.Set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"))
		starting.Go(func() {
			b, err := broker.Start(ctx, config)
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { b.Close() })
		})
	}
	starting.Wait()
}

func TestACLsNeedAnAuthorizer(t *testing.T) {
	t.Parallel()
	c := connectAs(t, brokertest.Start(t, brokertest.InMemoryDisk()).Addr(), "")
	for _, key := range []kmsg.Key{kmsg.DescribeACLs, kmsg.CreateACLs, kmsg.DeleteACLs} {
		c.refused(requestMaker{}.about(key, secretName), 3, "SECURITY_DISABLED")
	}
}

func TestAuditLog(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "audit.log")
	address := startWithACLs(t, "audit.log.file="+file)
	admin, alice := connectAs(t, address, "admin"), connectAs(t, address, "alice")
	admin.succeed(&kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}, 3)
	var atStart []byte
	await.True(t, "the audit log has the initial users and the offsets topic", func() bool {
		atStart, _ = os.ReadFile(file)
		return strings.Contains(string(atStart), metadata.OffsetsTopic) && strings.HasSuffix(string(atStart), "\n")
	})
	lines := func() (all []string) {
		text, _ := os.ReadFile(file)
		for line := range strings.Lines(string(text[len(atStart):])) {
			var e struct{ Time, Audit, Principal, Host, API, Name, Detail, Operation string }
			if err := json.Unmarshal([]byte(line), &e); err != nil || e.Host != "127.0.0.1" || e.Time == "" {
				t.Errorf("invalid line %s: %v", line, err)
			}
			all = append(all, strings.Join([]string{e.Audit, e.Principal, e.API, e.Name, e.Detail + e.Operation}, " "))
		}
		return all
	}
	var ids requestMaker
	admin.succeed(ids.about(kmsg.CreateTopics, "only-validated"), 7)
	admin.create("a")
	admin.create("a") // fails
	for range 3 {
		alice.refused(ids.about(kmsg.Produce, "a"), 9, "TOPIC")
		alice.succeed(&kmsg.MetadataRequest{}, 12) // omitting a topic from a list is not audited
	}
	admin.succeed(ids.about(kmsg.Produce, "a"), 9)
	deletion := ids.about(kmsg.DeleteRecords, "a").(*kmsg.DeleteRecordsRequest)
	deletion.Topics[0].Partitions[0].Offset = 1
	admin.succeed(deletion, 2)
	admin.succeed(deletion, 2) // deletes nothing
	admin.commitOffset("a", "a")
	admin.succeed(ids.about(kmsg.OffsetDelete, "a"), 0)
	admin.commitOffset("g", "a")
	admin.exchange(ids.about(kmsg.DeleteGroups, "g", "unknown"), 2)
	admin.succeed(&kmsg.CreatePartitionsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "a", Count: 2}}}, 3)
	admin.succeed(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: "a", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("5")},
			{Name: "ssl.key.password", Op: kmsg.IncrementalAlterConfigOpDelete, Value: new("secret")}}}}}, 1)
	admin.succeed(ids.about(kmsg.DeleteTopics, "a"), 1)
	admin.succeed(aclsOf("alice", "allow read topic a+"), 3)
	admin.permit("alice", "allow all topic b")
	admin.succeed(quotaRequest("user=bob client-id", "producer_byte_rate", 1000), 1)
	admin.succeed(&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: "carol", Mechanism: 1, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: make([]byte, 32)}}}, 0)
	alice.succeed(ids.about(kmsg.Metadata, "b"), 1)
	want := []string{
		"change User:admin CreateTopics a create the topic with partitions=1 replicas=1",
		"denied User:alice Produce a WRITE",
		"change User:admin DeleteRecords a delete the records before partition:offset 0:1",
		"change User:admin OffsetDelete a delete the offsets of a-0",
		"change User:admin DeleteGroups g delete the group",
		"change User:admin CreatePartitions a grow the topic to 2 partitions",
		"change User:admin IncrementalAlterConfigs a TOPIC configuration: SET retention.ms=5",
		"change User:admin DeleteTopics a delete the topic",
		"change User:admin CreateACLs a add the ACL ALLOW READ on PREFIXED TOPIC from * for User:alice",
		"change User:admin DeleteACLs a remove the ACL ALLOW READ on PREFIXED TOPIC from * for User:alice",
		"change User:admin CreateACLs b add the ACL ALLOW ALL on LITERAL TOPIC from * for User:alice",
		"change User:admin AlterClientQuotas user=bob client-id=<default> set the quota producer_byte_rate=1000",
		"change User:admin AlterUserSCRAMCredentials carol set the password of the user for SCRAM-SHA-256",
		"change User:alice Metadata b create the topic with partitions=1 replicas=1",
	}
	await.True(t, "the audit log has the topic that was created in the background", func() bool {
		text, _ := os.ReadFile(file)
		return strings.Contains(string(text), `"api":"Metadata"`) && strings.HasSuffix(string(text), "\n")
	})
	if got := lines(); !slices.Equal(got, want) {
		t.Errorf("the audit log has:\n%s", strings.Join(got, "\n"))
	}
}
