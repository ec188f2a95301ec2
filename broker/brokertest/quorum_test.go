package brokertest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func describeQuorum(t *testing.T, c *kgo.Client) kmsg.DescribeQuorumResponseTopicPartition {
	t.Helper()
	request := kmsg.NewPtrDescribeQuorumRequest()
	request.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	response, err := request.RequestWith(clusterContext(t), c)
	if err != nil {
		t.Fatal(err)
	}
	if response.ErrorCode != 0 || len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 || response.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("describe the quorum: %v, %+v", kerr.ErrorForCode(response.ErrorCode), response.Topics)
	}
	return response.Topics[0].Partitions[0]
}

func clusterClient(t *testing.T, addrs ...string) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(kgo.AlwaysRetryEOF(), kgo.SeedBrokers(addrs...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// A removed voter stays removed until it is explicitly added, even if auto-join is enabled and the node restarts.
func TestRemovedVoterStaysRemoved(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 3, brokertest.Set("controller.quorum.auto.join.enable", "true"))
	client := clusterClient(t, c.Addrs()...)
	quorum := describeQuorum(t, client)
	removed := -1
	var replica kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	for i := range 3 {
		for _, r := range quorum.CurrentVoters {
			if r.ReplicaID == c.Node(i).Running().NodeID() && r.ReplicaID != quorum.LeaderID {
				removed, replica = i, r
			}
		}
	}
	if removed < 0 {
		t.Fatalf("no follower votes: %+v", quorum)
	}
	await.True(t, "the node knows that it votes", func() bool { return c.Node(removed).Running().Voter() })
	ask := func(request kmsg.Request) {
		t.Helper()
		response, err := client.Request(clusterContext(t), request)
		if err != nil {
			t.Fatal(err)
		}
		var code int16
		switch r := response.(type) {
		case *kmsg.RemoveRaftVoterResponse:
			code = r.ErrorCode
		case *kmsg.AddRaftVoterResponse:
			code = r.ErrorCode
		}
		if code != 0 {
			t.Fatalf("%s: %v", kmsg.NameForKey(request.Key()), kerr.ErrorForCode(code))
		}
	}
	remove := kmsg.NewPtrRemoveRaftVoterRequest()
	remove.VoterID = replica.ReplicaID
	remove.VoterDirectoryID = replica.ReplicaDirectoryID
	ask(remove)
	for range 2 {
		time.Sleep(1200 * time.Millisecond) // a node asks for a vote twice a second
		if n := len(describeQuorum(t, client).CurrentVoters); n != 2 {
			t.Fatalf("%d voters after one was removed", n)
		}
		c.Restart(removed)
	}
	add := kmsg.NewPtrAddRaftVoterRequest()
	add.VoterID = replica.ReplicaID
	add.VoterDirectoryID = replica.ReplicaDirectoryID
	add.TimeoutMillis = 40_000
	ask(add)
	await.True(t, "it votes again", func() bool { return c.Node(removed).Running().Voter() })
	if n := len(describeQuorum(t, client).CurrentVoters); n != 3 {
		t.Errorf("%d voters, want 3", n)
	}
}

// The quorum forgets an observer that was stopped and unregistered, so the leader stops sending to it. If the node
// returns, it becomes an observer again.
func TestUnregisteredObserverIsForgotten(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 3)
	client := clusterClient(t, c.Addrs()...)
	quorum := describeQuorum(t, client)
	observer := -1
	id := int32(0)
	for i := range 3 {
		id = c.Node(i).Running().NodeID()
		if id != quorum.LeaderID {
			observer = i
			break
		}
	}
	voter := slices.IndexFunc(quorum.CurrentVoters, func(r kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool { return r.ReplicaID == id })
	remove := kmsg.NewPtrRemoveRaftVoterRequest()
	remove.VoterID = id
	remove.VoterDirectoryID = quorum.CurrentVoters[voter].ReplicaDirectoryID
	if response, err := remove.RequestWith(clusterContext(t), client); err != nil || response.ErrorCode != 0 {
		t.Fatalf("remove the vote: %v, %v", err, kerr.ErrorForCode(response.ErrorCode))
	}
	observes := func() bool { return len(describeQuorum(t, client).Observers) == 1 }
	await.True(t, "the node to observe", observes)
	c.Node(observer).Stop()
	unregister := kmsg.NewPtrUnregisterBrokerRequest()
	unregister.BrokerID = id
	if response, err := unregister.RequestWith(clusterContext(t), client); err != nil || response.ErrorCode != 0 {
		t.Fatalf("unregister: %v, %v", err, kerr.ErrorForCode(response.ErrorCode))
	}
	await.True(t, "the observer to be forgotten", func() bool { return !observes() })
	c.Restart(observer)
	await.True(t, "the node to observe again", observes)
	makeTopic(t, admin(t, c.Node(observer).Addr()), "made-by-it")
}

// Requests about the quorum that make no sense are refused as Kafka does.
func TestQuorumRequestsAreChecked(t *testing.T) {
	oneNodeOnly(t, "it removes the last voter")
	t.Parallel()
	b := brokertest.Start(t)
	client := newClient(t, b)
	voters := describeQuorum(t, client).CurrentVoters
	if len(voters) != 1 || voters[0].LogEndOffset <= 0 || voters[0].LastCaughtUpTimestamp <= 0 {
		t.Fatalf("voters %+v", voters)
	}
	other := "another-cluster"
	for _, c := range []struct {
		change func(*kmsg.AddRaftVoterRequest)
		want   *kerr.Error
	}{
		{func(r *kmsg.AddRaftVoterRequest) {}, kerr.DuplicateVoter},
		{func(r *kmsg.AddRaftVoterRequest) { r.ClusterID = &other }, kerr.InconsistentClusterID},
		{func(r *kmsg.AddRaftVoterRequest) { r.VoterDirectoryID[0]++ }, kerr.VoterNotFound},
		{func(r *kmsg.AddRaftVoterRequest) {
			r.VoterID = 7
			r.TimeoutMillis = 100
		}, kerr.RequestTimedOut},
	} {
		request := kmsg.NewPtrAddRaftVoterRequest()
		request.VoterID = voters[0].ReplicaID
		request.VoterDirectoryID = voters[0].ReplicaDirectoryID
		c.change(request)
		response, err := client.SeedBrokers()[0].Request(testContext(t), request)
		if err != nil {
			t.Fatal(err)
		}
		if r := response.(*kmsg.AddRaftVoterResponse); r.ErrorCode != c.want.Code || r.ErrorMessage == nil {
			t.Errorf("%v, want %v", kerr.ErrorForCode(r.ErrorCode), c.want)
		}
	}
	for _, c := range []struct {
		change func(*kmsg.RemoveRaftVoterRequest)
		want   *kerr.Error
	}{
		{func(r *kmsg.RemoveRaftVoterRequest) {}, kerr.InvalidRequest}, // the last one
		{func(r *kmsg.RemoveRaftVoterRequest) { r.ClusterID = &other }, kerr.InconsistentClusterID},
		{func(r *kmsg.RemoveRaftVoterRequest) { r.VoterID = 7 }, kerr.VoterNotFound},
	} {
		request := kmsg.NewPtrRemoveRaftVoterRequest()
		request.VoterID = voters[0].ReplicaID
		request.VoterDirectoryID = voters[0].ReplicaDirectoryID
		c.change(request)
		response, err := request.RequestWith(testContext(t), client)
		if err != nil {
			t.Fatal(err)
		}
		if response.ErrorCode != c.want.Code || response.ErrorMessage == nil {
			t.Errorf("%v, want %v", kerr.ErrorForCode(response.ErrorCode), c.want)
		}
	}
	strange := kmsg.NewPtrDescribeQuorumRequest()
	strange.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "orders", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	response, err := strange.RequestWith(testContext(t), client)
	if err != nil || response.Topics[0].Partitions[0].ErrorCode != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("the quorum of a topic: %+v, %v", response, err)
	}
}
