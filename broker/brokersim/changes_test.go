package brokersim

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/handler"
)

// otherAPIs lists the APIs that change no log, partition or group.
var otherAPIs = []kmsg.Key{
	// These only read. Metadata and FindCoordinator can create a topic, but they send CreateTopics to do it.
	kmsg.Fetch, kmsg.ListOffsets, kmsg.Metadata, kmsg.OffsetFetch, kmsg.FindCoordinator, kmsg.DescribeGroups, kmsg.ListGroups,
	kmsg.ApiVersions, kmsg.OffsetForLeaderEpoch, kmsg.DescribeACLs, kmsg.DescribeConfigs, kmsg.DescribeLogDirs,
	kmsg.ListPartitionReassignments, kmsg.DescribeClientQuotas, kmsg.DescribeUserSCRAMCredentials, kmsg.DescribeQuorum,
	kmsg.DescribeCluster, kmsg.DescribeProducers, kmsg.DescribeTransactions, kmsg.ListTransactions, kmsg.ConsumerGroupDescribe,
	kmsg.ListConfigResources, kmsg.DescribeTopicPartitions,
	// These concern access, features and the quorum's voters.
	kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.AlterClientQuotas, kmsg.AlterUserSCRAMCredentials,
	kmsg.UpdateFeatures, kmsg.AddRaftVoter, kmsg.RemoveRaftVoter,
}

func TestEveryChangingAPIIsSimulated(t *testing.T) {
	for _, api := range handler.New(handler.Dependencies{}).Table().Rows() {
		key := kmsg.Key(api.Key)
		if slices.Contains(changingAPIs, key) == slices.Contains(otherAPIs, key) {
			t.Errorf("%s must be in one list: if it changes a log, a partition or a group, add it to changingAPIs and write a chore for it. "+
				"Otherwise add it to otherAPIs", key.Name())
		}
	}
}
