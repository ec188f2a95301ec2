package brokertest_test

import (
	"net"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/testenv/await"
)

// aclSettings require a login, and ACLs for all users but admin.
var aclSettings = []string{"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
	"sasl.initial.users.file=testdata/acl-users.txt", "login.max.cpu.percent=100", "connection.failed.authentication.delay.ms=0",
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
	"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.consumer.session.timeout.ms=900000"}

// aclOptions returns the options for aclSettings and more settings.
func aclOptions(more ...string) []brokertest.Option {
	opts := []brokertest.Option{brokertest.InMemoryDisk()}
	for _, setting := range append(more, aclSettings...) {
		name, value, _ := strings.Cut(setting, "=")
		opts = append(opts, brokertest.Set(name, value))
	}
	return opts
}

// startWithACLs starts a single broker and returns its address.
func startWithACLs(t *testing.T, more ...string) string {
	return brokertest.Start(t, aclOptions(append(more, "node.id=1")...)...).Addr()
}

// connectAs opens a connection, and logs in unless user is empty.
func connectAs(t *testing.T, address, user string) *wireConn {
	t.Helper()
	socket, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	c := &wireConn{socket, t}
	if user != "" {
		c.succeed(&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}, 1)
		c.succeed(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + user + "\x00password")}, 1)
	}
	return c
}

// exchange returns the response to a request.
func (c *wireConn) exchange(r kmsg.Request, version int16) kmsg.Response {
	c.t.Helper()
	response, err := c.request(r, version)
	if err != nil {
		c.t.Fatalf("%s: %v", wire.Name(r.Key()), err)
	}
	return response
}

// succeed repeats a request until its response has no error.
func (c *wireConn) succeed(r kmsg.Request, version int16) (response kmsg.Response) {
	c.t.Helper()
	await.True(c.t, wire.Name(r.Key())+" succeeds", func() bool {
		response = c.exchange(r, version)
		return !strings.Contains(render(reflect.ValueOf(response), false), "error=")
	})
	return response
}

// create creates a topic with one partition and returns its id.
func (c *wireConn) create(topic string) [16]byte {
	c.t.Helper()
	c.exchange(&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}}}, 7)
	return c.succeed(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}, 12).(*kmsg.MetadataResponse).Topics[0].TopicID
}

// commitOffset commits the offset 0 of the first partition of a topic.
func (c *wireConn) commitOffset(group, topic string) {
	c.t.Helper()
	c.succeed(&kmsg.FindCoordinatorRequest{CoordinatorKey: group}, 3)
	commit := requestMaker{}.about(kmsg.OffsetCommit, topic).(*kmsg.OffsetCommitRequest)
	commit.Group = group
	c.succeed(commit, 8)
}

// aclsOf returns the request for ACLs of the form "PERMISSION OPERATION RESOURCES NAME [HOST]". A name
// that ends with "+" is a prefix.
func aclsOf(user string, acls ...string) *kmsg.CreateACLsRequest {
	request := &kmsg.CreateACLsRequest{}
	for _, acl := range acls {
		words := append(strings.Fields(acl), "*")
		for resource := range strings.SplitSeq(words[2], ",") {
			c := kmsg.CreateACLsRequestCreation{Principal: "User:" + user, Host: words[4], ResourceName: words[3], ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral}
			c.PermissionType, _ = kmsg.ParseACLPermissionType(words[0]) // the broker refuses unknown values
			c.Operation, _ = kmsg.ParseACLOperation(words[1])
			c.ResourceType, _ = kmsg.ParseACLResourceType(resource)
			prefix, ok := strings.CutSuffix(c.ResourceName, "+")
			if resource == "cluster" {
				c.ResourceName = "kafka-cluster"
			} else if ok {
				c.ResourceName = prefix
				c.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
			}
			request.Creations = append(request.Creations, c)
		}
	}
	return request
}

// permit replaces the ACLs of a user, and waits until the broker has them.
func (c *wireConn) permit(user string, acls ...string) {
	c.t.Helper()
	principal := new("User:" + user)
	awaitCount := func(want int) {
		await.True(c.t, "the broker has the ACLs", func() bool {
			n := 0
			for _, r := range c.succeed(&kmsg.DescribeACLsRequest{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1, Principal: principal}, 3).(*kmsg.DescribeACLsResponse).Resources {
				n += len(r.ACLs)
			}
			return n == want
		})
	}
	c.succeed(&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1, Principal: principal}}}, 3)
	awaitCount(0)
	request := aclsOf(user, acls...)
	c.succeed(request, 3)
	awaitCount(len(request.Creations))
}

// quotaEntry returns an entry for an entity such as "user=alice client-id", in which a type without a
// name is the default.
func quotaEntry(entity, key string, rate float64) kmsg.AlterClientQuotasRequestEntry {
	entry := kmsg.AlterClientQuotasRequestEntry{Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: rate}}}
	for part := range strings.FieldsSeq(entity) {
		e := kmsg.AlterClientQuotasRequestEntryEntity{Type: part}
		if kind, name, ok := strings.Cut(part, "="); ok {
			e.Type = kind
			e.Name = &name
		}
		entry.Entity = append(entry.Entity, e)
	}
	return entry
}

func quotaRequest(entity, key string, rate float64) *kmsg.AlterClientQuotasRequest {
	return &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{quotaEntry(entity, key, rate)}}
}
