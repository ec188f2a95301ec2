package authorize

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/logcheck"
)

// These are nil rules, which let every request through to its handler. The names say why that is safe.
var (
	everyone  rule // the API needs no permission
	inHandler rule // the handler asks the [Caller] about each resource
)

// rules lists the permissions that each client API requires. They match Kafka's, which TestAuthorizationAsKafka in
// package brokertest checks for every version of every API.
//
// Nodes trust each other, so requests are only authorized by the node that the client talks to.
var rules = map[kmsg.Key]rule{
	kmsg.ApiVersions:      everyone,
	kmsg.SASLHandshake:    everyone,
	kmsg.SASLAuthenticate: everyone,
	kmsg.DescribeCluster:  everyone,

	kmsg.Produce:                 inHandler, // a rule would add allocations
	kmsg.Fetch:                   inHandler, // sessions have topics that the request does not name
	kmsg.Metadata:                inHandler, // lists and creates topics
	kmsg.DescribeTopicPartitions: inHandler, // the cursor must not name a hidden topic

	kmsg.ListOffsets:             screen(screenListOffsets),
	kmsg.OffsetForLeaderEpoch:    screen(screenOffsetForLeaderEpoch),
	kmsg.DescribeProducers:       screen(screenDescribeProducers),
	kmsg.DeleteRecords:           screen(screenDeleteRecords),
	kmsg.CreateTopics:            screen(screenCreateTopics),
	kmsg.DeleteTopics:            screen(screenDeleteTopics),
	kmsg.CreatePartitions:        screen(screenCreatePartitions),
	kmsg.DescribeConfigs:         screen(screenDescribeConfigs),
	kmsg.AlterConfigs:            screen(screenAlterConfigs),
	kmsg.IncrementalAlterConfigs: screen(screenIncrementalAlterConfigs),

	kmsg.FindCoordinator:        screen(screenFindCoordinator),
	kmsg.JoinGroup:              need(Read, OnGroup, func(r *kmsg.JoinGroupRequest) string { return r.Group }),
	kmsg.SyncGroup:              need(Read, OnGroup, func(r *kmsg.SyncGroupRequest) string { return r.Group }),
	kmsg.Heartbeat:              need(Read, OnGroup, func(r *kmsg.HeartbeatRequest) string { return r.Group }),
	kmsg.LeaveGroup:             need(Read, OnGroup, func(r *kmsg.LeaveGroupRequest) string { return r.Group }),
	kmsg.ConsumerGroupHeartbeat: screen(screenConsumerGroupHeartbeat),
	kmsg.ConsumerGroupDescribe:  screen(screenConsumerGroupDescribe),
	kmsg.DescribeGroups:         screen(screenDescribeGroups),
	kmsg.ListGroups:             screen(screenListGroups),
	kmsg.DeleteGroups:           screen(screenDeleteGroups),
	kmsg.OffsetCommit:           screen(screenOffsetCommit),
	kmsg.OffsetFetch:            screen(screenOffsetFetch),
	kmsg.OffsetDelete:           screen(screenOffsetDelete),

	kmsg.InitProducerID:       screen(screenInitProducerID),
	kmsg.AddPartitionsToTxn:   screen(screenAddPartitionsToTxn),
	kmsg.AddOffsetsToTxn:      screen(screenAddOffsetsToTxn),
	kmsg.TxnOffsetCommit:      screen(screenTxnOffsetCommit),
	kmsg.EndTxn:               need(Write, OnTransaction, func(r *kmsg.EndTxnRequest) string { return r.TransactionalID }),
	kmsg.WriteTxnMarkers:      screen(screenWriteTxnMarkers),
	kmsg.DescribeTransactions: screen(screenDescribeTransactions),
	kmsg.ListTransactions:     screen(screenListTransactions),

	kmsg.DescribeACLs:                 needCluster(Describe),
	kmsg.DescribeLogDirs:              screen(screenDescribeLogDirs),
	kmsg.DescribeQuorum:               needCluster(Describe),
	kmsg.DescribeUserSCRAMCredentials: needCluster(Describe),
	kmsg.ListPartitionReassignments:   needCluster(Describe),
	kmsg.DescribeClientQuotas:         needCluster(DescribeConfigs),
	kmsg.ListConfigResources:          needCluster(DescribeConfigs),
	kmsg.AlterClientQuotas:            needCluster(AlterConfigs),
	kmsg.CreateACLs:                   needCluster(Alter),
	kmsg.DeleteACLs:                   needCluster(Alter),
	kmsg.AlterUserSCRAMCredentials:    needCluster(Alter),
	kmsg.AlterPartitionAssignments:    needCluster(Alter),
	kmsg.ElectLeaders:                 needCluster(Alter),
	kmsg.UpdateFeatures:               needCluster(Alter),
	kmsg.UnregisterBroker:             needCluster(Alter),
	kmsg.AddRaftVoter:                 needCluster(Alter),
	kmsg.RemoveRaftVoter:              needCluster(Alter),
}

// need returns the rule of an API that needs one permission.
func need[Q kmsg.Request](operation kmsg.ACLOperation, resource kmsg.ACLResourceType, name func(Q) string) rule {
	return screen(func(s *screening, r Q) *kerr.Error { return s.Needs(operation, resource, name(r)) })
}

func needCluster(operation kmsg.ACLOperation) rule {
	return need(operation, OnCluster, func(kmsg.Request) string { return TheCluster })
}

func screenDescribeLogDirs(s *screening, r *kmsg.DescribeLogDirsRequest) *kerr.Error {
	if logcheck.ActionOf(r) > logcheck.Show {
		return s.Needs(Alter, OnCluster, TheCluster)
	}
	return s.Needs(Describe, OnCluster, TheCluster)
}
