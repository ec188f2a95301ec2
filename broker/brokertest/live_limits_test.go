package brokertest_test

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/testenv/await"
)

// alterOf returns the request that sets a configuration, or removes it if the value is empty.
func alterOf(kind kmsg.ConfigResourceType, resource, name, value string) *kmsg.IncrementalAlterConfigsRequest {
	c := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value}
	if value == "" {
		c.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kind, ResourceName: resource, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{c}}}}
}

// startLogged starts a single broker that logs at level info.
func startLogged(t *testing.T) (*brokertest.Broker, *sickNode) {
	log := &sickNode{}
	return brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("node.id", "1"), brokertest.Set("offsets.topic.num.partitions", "1"),
		brokertest.Configure(func(c *broker.Config) { c.Logger = zerolog.New(log).Level(zerolog.InfoLevel) })), log
}

func TestLimitsChangeWithoutARestart(t *testing.T) {
	t.Parallel()
	b, log := startLogged(t)
	admin := connectAs(t, b.Addr(), "")
	set := func(broker, name, value string) {
		admin.succeed(alterOf(kmsg.ConfigResourceTypeBroker, broker, name, value), 1)
	}
	serves := func(r kmsg.Request, version int16) bool {
		c := connectAs(t, b.Addr(), "")
		defer c.Close()
		return failure(c.request(r, version)) == nil
	}
	connects := func() bool { return serves(&kmsg.ApiVersionsRequest{}, 0) }
	set("", "max.connections.per.ip", "1")
	await.True(t, "the limit of all brokers applies", func() bool { return !connects() })
	set("1", "max.connections.per.ip", "0")
	await.True(t, "the broker declines to lock out everyone", func() bool { return log.logged("cannot apply the changed limits") })
	set("1", "max.connections.per.ip", "100")
	await.True(t, "the limit of this broker takes precedence", connects)

	for name, value := range map[string]string{"max.connections": "0", "login.max.cpu.percent": "101", "max.connections.per.ip.overrides": "host"} {
		if err := wire.ErrorOf(admin.exchange(alterOf(kmsg.ConfigResourceTypeBroker, "1", name, value), 1)); err != kerr.InvalidConfig {
			t.Errorf("%s=%s: %v", name, value, err)
		}
	}

	admin.create("data")
	admin.commitOffset("first", "data")
	large := produceToAll(1, batchOfSize(5000, false))
	set("1", "max.group.bytes", "1")
	set("1", "socket.request.max.bytes", "2000")
	await.True(t, "the request is too large", func() bool { return !serves(large, 9) })
	admin.refused(commitOf("second", "data"), 8, "POLICY_VIOLATION")
	b.Restart()
	admin = connectAs(t, b.Addr(), "")
	admin.succeed(produceToAll(1, batchOfSize(1, false)), 9)
	if serves(large, 9) {
		t.Error("a restart has removed the limit")
	}
	set("1", "socket.request.max.bytes", "")
	await.True(t, "the default applies again", func() bool { return serves(large, 9) })
}

func TestLogLevelChangesWithoutARestart(t *testing.T) {
	t.Parallel()
	b, log := startLogged(t)
	admin := connectAs(t, b.Addr(), "")
	const logger = kmsg.ConfigResourceTypeBrokerLogger
	level := func() string {
		r := admin.succeed(&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: logger, ResourceName: "1"}}}, 4)
		c := r.(*kmsg.DescribeConfigsResponse).Resources[0].Configs[0]
		return c.Name + "=" + *c.Value
	}
	for change, want := range map[string]*kerr.Error{"1 root LOUD": kerr.InvalidConfig, "1 kafka.server DEBUG": kerr.InvalidConfig,
		"1 root ": kerr.InvalidRequest, "2 root DEBUG": kerr.InvalidRequest} {
		words := strings.Split(change, " ")
		if err := wire.ErrorOf(admin.exchange(alterOf(logger, words[0], words[1], words[2]), 1)); err != want {
			t.Errorf("%s: got %v, want %v", change, err, want)
		}
	}
	request := alterOf(logger, "1", "root", "DEBUG")
	request.ValidateOnly = true
	admin.succeed(request, 1)
	if level() != "root=INFO" || log.logged(`"level":"debug"`) {
		t.Fatalf("%s before the change", level())
	}

	request.ValidateOnly = false
	request.Resources = append(request.Resources, alterOf(kmsg.ConfigResourceTypeBroker, "1", "max.connections", "100").Resources...)
	if results := admin.succeed(request, 1).(*kmsg.IncrementalAlterConfigsResponse).Resources; len(results) != 2 || level() != "root=DEBUG" {
		t.Fatalf("%s after %+v", level(), results)
	}
	connectAs(t, b.Addr(), "").Close()
	await.True(t, "the broker logs at level debug", func() bool { return log.logged("connection closed") })
	if !log.logged("set the log level to DEBUG") {
		t.Error("the change was not audited")
	}
}

func TestProducerExpirationChangesWithoutARestart(t *testing.T) {
	t.Parallel()
	b, _ := startLogged(t)
	c := connectAs(t, b.Addr(), "")
	c.create("data")
	batch := record.NewBuilder(record.CodecNone)
	batch.SetProducer(7, 0, 0)
	batch.Append(1, nil, nil, nil)
	c.succeed(produceToAll(1, batch.Build(nil)), 9)
	producers := func() int {
		r := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "data", Partitions: []int32{0}}}}
		return len(c.succeed(r, 0).(*kmsg.DescribeProducersResponse).Topics[0].Partitions[0].ActiveProducers)
	}
	if producers() != 1 {
		t.Fatal("the partition does not know the producer")
	}
	c.succeed(alterOf(kmsg.ConfigResourceTypeBroker, "", "producer.id.expiration.ms", "100"), 1)
	await.True(t, "the producer expires", func() bool { return producers() == 0 })
}
