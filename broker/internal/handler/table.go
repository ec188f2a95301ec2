package handler

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// serveFunc answers a request. It must not block.
type serveFunc func(*Handler, context.Context, *wire.Request, wire.Responder)

// withBody serves an API whose handler needs the request's body, but not the connection's context.
func withBody[Q kmsg.Request](serve func(*Handler, *wire.Request, Q, wire.Responder)) serveFunc {
	return func(h *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
		serve(h, request, request.Body.(Q), respond)
	}
}

// atOnce serves an API whose handler fills in the response without waiting. An error refuses the whole request.
func atOnce[Q kmsg.Request, R kmsg.Response](fill func(*Handler, *wire.Request, Q, R) *kerr.Error) serveFunc {
	return withBody(func(h *Handler, request *wire.Request, body Q, respond wire.Responder) {
		response := body.ResponseKind().(R)
		if err := fill(h, request, body, response); err != nil {
			refuse(request, err, respond)
			return
		}
		respond(wire.Response{Body: response})
	})
}

// api is a served API with its versions.
type api struct {
	key      int16
	min, max int16
	serve    serveFunc
}

// apis lists the APIs that clients can use. Each also needs a rule in package authorize. The minimum versions match
// Kafka 4 (KIP-896), and the maximum versions match Kafka 4.4.
//
// Produce is advertised from version 0, because otherwise librdkafka before 2.0 silently disables compression.
// Actually sending a version below 3 closes the connection.
var apis = []api{
	{0, 3, 13, produce},
	{1, 4, 18, fetch},
	{2, 1, 11, withBody(listOffsets)},
	{3, 0, 13, withBody(topicMetadata)},
	{8, 2, 10, withBody(offsetCommit)},
	{9, 1, 10, withBody(offsetFetch)},
	{10, 0, 6, withBody(findCoordinator)},
	{11, 0, 9, withBody(joinGroup)},
	{12, 0, 4, byGroups(Groups.Heartbeat)},      // KIP-345
	{13, 0, 5, byGroups(Groups.LeaveGroup)},     // KIP-345
	{14, 0, 5, byGroups(Groups.SyncGroup)},      // KIP-559
	{15, 0, 6, byGroups(Groups.DescribeGroups)}, // KIP-1043
	{16, 0, 5, byGroups(Groups.ListGroups)},     // KIP-518, KIP-848
	{17, 0, 1, unexpectedSASL},
	{18, 0, 5, atOnce(apiVersions)},
	{19, 2, 7, mutation(6, decide)},       // CreateTopics: KIP-4, KIP-195, KIP-464, KIP-516, KIP-525
	{20, 1, 6, mutation(5, deleteTopics)}, // KIP-4, KIP-516
	{21, 0, 2, withBody(deleteRecords)},
	{22, 0, 5, withBody(initProducerID)},
	{23, 2, 4, atOnce(offsetForLeaderEpoch)},
	{24, 0, 5, withBody(addPartitionsToTxn)},
	{25, 0, 4, withBody(addOffsetsToTxn)},
	{26, 0, 5, withBody(endTxn)},
	{27, 1, 2, withBody(writeTxnMarkers)},
	{28, 0, 6, withBody(txnOffsetCommit)},
	{29, 1, 3, atOnce(describeACLs)},
	{30, 1, 3, alterACLs},
	{31, 1, 3, alterACLs},
	{32, 1, 4, atOnce(describeConfigs)},
	{33, 0, 2, forward}, // AlterConfigs: KIP-133
	{35, 1, 5, withBody(describeLogDirs)},
	{36, 0, 2, unexpectedSASL},
	{37, 0, 3, mutation(3, decide)},    // CreatePartitions: KIP-195
	{42, 0, 3, withBody(deleteGroups)}, // KIP-229
	{43, 0, 2, decide},                 // ElectLeaders: KIP-183, KIP-460
	{44, 0, 1, incrementalAlterConfigs},
	{45, 0, 1, decide}, // AlterPartitionReassignments: KIP-455, KIP-860
	{46, 0, 0, atOnce(listPartitionReassignments)},
	{47, 0, 0, withBody(offsetDelete)},       // KIP-496
	{48, 0, 1, atOnce(describeClientQuotas)}, // KIP-546
	{49, 0, 1, forward},                      // AlterClientQuotas: KIP-546
	{50, 0, 0, atOnce(describeUserSCRAMCredentials)},
	{51, 0, 0, forward}, // AlterUserScramCredentials: KIP-554
	{55, 0, 2, forward}, // DescribeQuorum: KIP-595, KIP-836, KIP-853
	{57, 0, 2, decide},  // UpdateFeatures: KIP-584, KIP-778, KIP-1022
	{60, 0, 2, atOnce(describeCluster)},
	{61, 0, 0, atOnce(describeProducers)},
	{64, 0, 0, forward},                                           // UnregisterBroker: KIP-500
	{65, 0, 0, byTransactions(Transactions.DescribeTransactions)}, // KIP-664
	{66, 0, 2, byTransactions(Transactions.ListTransactions)},     // KIP-664, KIP-994, KIP-1152
	{68, 0, 1, withBody(consumerGroupHeartbeat)},
	{69, 0, 1, byGroups(Groups.ConsumerGroupDescribe)}, // KIP-848
	{74, 0, 1, atOnce(listConfigResources)},
	{75, 0, 0, atOnce(describeTopicPartitions)},
	{80, 0, 1, forward}, // AddRaftVoter: KIP-853, KIP-1186; it has a timeout of its own
	{81, 0, 0, forward}, // RemoveRaftVoter: KIP-853
}

// nodeAPIs lists the additional APIs served on the inter-node listener.
var nodeAPIs = []api{
	{56, 3, 3, forward}, // AlterPartition: KIP-497, KIP-841, KIP-903
	{58, 0, 0, withBody(envelope)},
	{62, 4, 4, forward}, // BrokerRegistration: KIP-500, KIP-631
	{63, 2, 2, forward}, // BrokerHeartbeat: KIP-500, KIP-631
	{67, 0, 0, forward}, // AllocateProducerIds: KIP-730
}
