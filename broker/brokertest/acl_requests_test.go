package brokertest_test

import (
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

// Names of resources. There is a topic, a group and a transactional id named secret.
const (
	secretName = "secret"
	absentName = "secret-absent" // does not exist
	doomedName = "secret-doomed" // a topic that requests may delete
)

// requestMaker generates requests. It has the ids of the topics.
type requestMaker map[string][16]byte

// about returns a request of any API that names the resources in every place. Except for DeleteTopics,
// it changes nothing that another request can see, even if it is allowed.
func (ids requestMaker) about(key kmsg.Key, names ...string) kmsg.Request {
	request := key.Request()
	ids.fill(reflect.ValueOf(request).Elem(), names)
	switch r := request.(type) {
	case *kmsg.ProduceRequest:
		r.Acks = -1
	case *kmsg.MetadataRequest:
		for i := range r.Topics {
			r.Topics[i].TopicID = [16]byte{}
		}
	case *kmsg.DeleteTopicsRequest:
		for i := range r.Topics {
			r.Topics[i].TopicID = [16]byte{}
		}
	case *kmsg.DescribeQuorumRequest:
		r.Topics = r.Topics[:1]
		r.Topics[0].Topic = "__cluster_metadata"
	case *kmsg.DescribeACLsRequest:
		*r = kmsg.DescribeACLsRequest{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1, Principal: new("User:nobody")}
	case *kmsg.CreateACLsRequest:
		return aclsOf("somebody", "allow read topic unrelated")
	case *kmsg.DeleteACLsRequest:
		r.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1, Principal: new("User:somebody")}}
	case *kmsg.AlterClientQuotasRequest:
		r.Entries = quotaRequest("user=nobody", "producer_byte_rate", 1).Entries
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		r.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "nobody", Mechanism: 1}}
	case *kmsg.DescribeUserSCRAMCredentialsRequest:
		r.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: "nobody"}}
	case *kmsg.UpdateFeaturesRequest:
		r.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "unknown", MaxVersionLevel: 1, UpgradeType: 1}}
	case *kmsg.ListConfigResourcesRequest:
		r.ResourceTypes = []int8{int8(kmsg.ConfigResourceTypeTopic)}
	case *kmsg.ConsumerGroupHeartbeatRequest:
		r.MemberID = "stranger"
		r.MemberEpoch = 5
	case *kmsg.AddRaftVoterRequest:
		r.TimeoutMillis = 0
	}
	return request
}

// fill sets fields by their names. Lists of resources get an item for each name.
func (ids requestMaker) fill(v reflect.Value, names []string) {
	v.Addr().Interface().(interface{ Default() }).Default()
	set := func(f reflect.Value, value any) {
		if f.Kind() == reflect.Pointer {
			f.Set(reflect.New(f.Type().Elem()))
			f = f.Elem()
		}
		f.Set(reflect.ValueOf(value).Convert(f.Type()))
	}
	add := func(list reflect.Value, names []string) {
		item := reflect.New(list.Type().Elem()).Elem()
		switch item.Kind() {
		case reflect.Struct:
			ids.fill(item, names)
		case reflect.String:
			item.SetString(names[0])
		}
		list.Set(reflect.Append(list, item))
	}
	for i := range v.NumField() {
		field, f := v.Type().Field(i).Name, v.Field(i)
		switch field {
		case "Topic", "Group", "TransactionalID", "CoordinatorKey", "ResourceName":
			set(f, names[0])
		case "Topics", "TopicNames", "SubscribedTopicNames", "Groups", "TransactionalIDs", "CoordinatorKeys", "Resources":
			for n := range names {
				add(f, names[n:])
			}
		case "Partitions", "Markers", "Transactions", "Members":
			add(f, names)
		case "TopicID":
			set(f, ids[names[0]])
		case "ResourceType":
			set(f, kmsg.ConfigResourceTypeTopic)
		case "NumPartitions", "ReplicationFactor":
			set(f, 1)
		case "ProducerID", "BrokerID", "VoterID", "PartitionMaxBytes":
			set(f, 999_999)
		case "ValidateOnly":
			set(f, true)
		case "ClientSoftwareName", "ClientSoftwareVersion", "Mechanism", "ProtocolType", "Protocol":
			set(f, "PLAIN")
		case "Records":
			set(f, batchOfSize(1, false))
		default:
			if strings.HasSuffix(field, "AuthorizedOperations") {
				set(f, true)
			}
		}
	}
}

func batchOfSize(bytes int, transactional bool) []byte {
	b := record.NewBuilder(record.CodecNone)
	if transactional {
		b.SetProducer(999_999, 0, 0)
		b.SetTransactional()
	}
	b.Append(-1, []byte("key"), make([]byte, bytes), nil)
	return b.Build(nil)
}

// requestVariant changes a request so that it needs other permissions.
type requestVariant struct {
	key    kmsg.Key
	name   string
	since  int16
	change func(requestMaker, kmsg.Request)
}

func variantOf[R kmsg.Request](name string, since int16, change func(requestMaker, R)) requestVariant {
	var r R
	return requestVariant{kmsg.Key(r.Key()), " " + name, since, func(ids requestMaker, r kmsg.Request) { change(ids, r.(R)) }}
}

var requestVariants = []requestVariant{
	variantOf("in a transaction", 0, func(_ requestMaker, r *kmsg.ProduceRequest) {
		r.TransactionID = new(secretName)
		r.Topics[0].Partitions[0].Records = batchOfSize(1, true)
	}),
	variantOf("as a follower", 0, func(_ requestMaker, r *kmsg.FetchRequest) {
		r.Topics = r.Topics[:1]
		if r.Version < 15 {
			r.ReplicaID = 2
		} else {
			r.ReplicaState.ID = 2
		}
	}),
	variantOf("of all topics", 0, func(_ requestMaker, r *kmsg.MetadataRequest) { r.Topics = nil }),
	variantOf("that creates topics", 4, func(_ requestMaker, r *kmsg.MetadataRequest) { r.AllowAutoTopicCreation = true }),
	variantOf("by id", 12, func(ids requestMaker, r *kmsg.MetadataRequest) {
		r.Topics = []kmsg.MetadataRequestTopic{{TopicID: ids[secretName]}, {TopicID: ids[absentName]}}
		r.IncludeTopicAuthorizedOperations = false
	}),
	variantOf("by id", 6, func(ids requestMaker, r *kmsg.DeleteTopicsRequest) {
		r.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: ids[doomedName]}, {TopicID: ids[absentName]}}
	}),
	variantOf("of all topics", 2, func(_ requestMaker, r *kmsg.OffsetFetchRequest) {
		r.Topics = nil
		r.Groups[0].Topics = nil
	}),
	variantOf("of all topics", 0, func(_ requestMaker, r *kmsg.DescribeTopicPartitionsRequest) {
		r.Topics = nil
		r.ResponsePartitionLimit = 1
	}),
	variantOf("of transactions", 1, func(_ requestMaker, r *kmsg.FindCoordinatorRequest) { r.CoordinatorType = 1 }),
	variantOf("without transactions", 0, func(_ requestMaker, r *kmsg.InitProducerIDRequest) { r.TransactionalID = nil }),
	variantOf("of brokers", 0, func(_ requestMaker, r *kmsg.DescribeConfigsRequest) {
		r.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}
	}),
	variantOf("of brokers", 0, func(_ requestMaker, r *kmsg.AlterConfigsRequest) {
		r.Resources = []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}
	}),
	variantOf("of brokers", 0, func(_ requestMaker, r *kmsg.IncrementalAlterConfigsRequest) {
		r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}
	}),
}
