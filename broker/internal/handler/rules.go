package handler

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// rule wraps the handler of an API, so that callers get only what their ACLs allow.
type rule func(serveFunc) serveFunc

// rules has the permissions that each API for clients needs. They are those of Kafka.
// TestAuthorizationAsKafka in package brokertest checks every version of every API.
//
// The node that a client talks to authorizes its requests. Nodes trust each other.
var rules = map[kmsg.Key]rule{
	kmsg.ApiVersions:      everyone,
	kmsg.SASLHandshake:    everyone,
	kmsg.SASLAuthenticate: everyone,
	kmsg.DescribeCluster:  everyone,

	kmsg.Produce:                 inHandler, // must not allocate more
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
	kmsg.JoinGroup:              need(opRead, onGroup, func(r *kmsg.JoinGroupRequest) string { return r.Group }),
	kmsg.SyncGroup:              need(opRead, onGroup, func(r *kmsg.SyncGroupRequest) string { return r.Group }),
	kmsg.Heartbeat:              need(opRead, onGroup, func(r *kmsg.HeartbeatRequest) string { return r.Group }),
	kmsg.LeaveGroup:             need(opRead, onGroup, func(r *kmsg.LeaveGroupRequest) string { return r.Group }),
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
	kmsg.EndTxn:               need(opWrite, onTransaction, func(r *kmsg.EndTxnRequest) string { return r.TransactionalID }),
	kmsg.WriteTxnMarkers:      screen(screenWriteTxnMarkers),
	kmsg.DescribeTransactions: screen(screenDescribeTransactions),
	kmsg.ListTransactions:     screen(screenListTransactions),

	kmsg.DescribeACLs:                 needCluster(opDescribe),
	kmsg.DescribeLogDirs:              needCluster(opDescribe),
	kmsg.DescribeQuorum:               needCluster(opDescribe),
	kmsg.DescribeUserSCRAMCredentials: needCluster(opDescribe),
	kmsg.ListPartitionReassignments:   needCluster(opDescribe),
	kmsg.DescribeClientQuotas:         needCluster(opDescribeConfigs),
	kmsg.ListConfigResources:          needCluster(opDescribeConfigs),
	kmsg.AlterClientQuotas:            needCluster(opAlterConfigs),
	kmsg.CreateACLs:                   needCluster(opAlter),
	kmsg.DeleteACLs:                   needCluster(opAlter),
	kmsg.AlterUserSCRAMCredentials:    needCluster(opAlter),
	kmsg.AlterPartitionAssignments:    needCluster(opAlter),
	kmsg.ElectLeaders:                 needCluster(opAlter),
	kmsg.UpdateFeatures:               needCluster(opAlter),
	kmsg.UnregisterBroker:             needCluster(opAlter),
	kmsg.AddRaftVoter:                 needCluster(opAlter),
	kmsg.RemoveRaftVoter:              needCluster(opAlter),
}

// authorized returns the function that serves an API under its rule. It panics if an API for clients
// has no rule, even without authorization, so that every test notices.
func (h *Handler) authorized(a api) serveFunc {
	switch rule := rules[kmsg.Key(a.key)]; {
	case h.Nodes:
	case rule == nil:
		panic(fmt.Sprintf("handler: %s has no row in rules", wire.Name(a.key)))
	case h.Config.Authorization.Enable:
		return rule(a.serve)
	}
	return a.serve
}

// everyone is the rule of APIs that need no permission.
func everyone(serve serveFunc) serveFunc { return serve }

// inHandler is the rule of APIs whose handler asks the [caller] about each resource.
func inHandler(serve serveFunc) serveFunc { return serve }

// need returns the rule of an API that needs one permission.
func need[Q kmsg.Request](operation kmsg.ACLOperation, resource kmsg.ACLResourceType, name func(Q) string) rule {
	return screen(func(s *screening, r Q) *kerr.Error { return s.needs(operation, resource, name(r)) })
}

func needCluster(operation kmsg.ACLOperation) rule {
	return need(operation, onCluster, func(kmsg.Request) string { return theCluster })
}
