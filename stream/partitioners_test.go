package stream_test

import (
	"errors"
	"fmt"
	"hash/fnv"
	"strings"
	"testing"

	"github.com/IBM/sarama"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// saramaOrders writes an order of each customer with sarama and its default partitioner.
func saramaOrders(t *testing.T, addr, topic string, by sarama.PartitionerConstructor, customers int) {
	t.Helper()
	cfg := sarama.NewConfig()
	cfg.Producer.Return.Successes = true
	cfg.Producer.Partitioner = by
	p, err := sarama.NewSyncProducer([]string{addr}, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	var messages []*sarama.ProducerMessage
	for k := range customers {
		messages = append(messages, &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(fmt.Sprint("c", k)), Value: sarama.StringEncoder("order")})
	}
	if err := p.SendMessages(messages); err != nil {
		t.Fatal(err)
	}
}

// ordersOf joins orders with customers; opts are those of the orders.
func ordersOf(t *testing.T, orders, customers, out string, opts ...topology.SourceOption) *topology.Plan {
	t.Helper()
	top := topology.New()
	known := top.From(topology.NewTopic(customers, serde.String, serde.String)).ToTable("customers")
	joined := top.From(topology.NewTopic(orders, serde.String, serde.String), opts...).JoinTable(known,
		func(order, name string) string { return order + " of " + name })
	joined.To(topology.NewTopic(out, serde.String, serde.String))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// A new app refuses to join topics whose keys show different partitioners. With the same one, the keys meet, whichever it is.
func TestJoinOfOtherPartitionersDoesNotBegin(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	out := c.topic("out", 1)
	topics := map[string]string{}
	for name, by := range map[string]sarama.PartitionerConstructor{
		"kafka": sarama.NewMurmur2Partitioner, "sarama": sarama.NewHashPartitioner, "librdkafka": sarama.NewConsistentCRCHashPartitioner,
		"own": sarama.NewCustomHashPartitioner(fnv.New32),
	} {
		for _, name := range []string{name, name + "-too"} {
			topics[name] = c.topic(name, 3)
			saramaOrders(t, c.addr, topics[name], by, 200)
		}
	}
	topics["empty"] = c.topic("empty", 3)
	for _, test := range []struct{ orders, customers, advice string }{
		{"sarama", "kafka", "SaramaHash"}, {"kafka", "librdkafka", "LibrdkafkaHash"}, {"sarama", "librdkafka", "SaramaHash"}, {"own", "kafka", "OtherHash"},
		{"kafka", "kafka-too", ""}, {"sarama", "sarama-too", ""}, {"own", "own-too", ""}, {"sarama", "empty", ""},
	} {
		compared, err := admin.ComparePlan(t.Context(), ordersOf(t, topics[test.orders], topics[test.customers], out), c.appConfig())
		if err != nil {
			t.Fatal(err)
		}
		if refused := !compared.Compatible(); refused != (test.advice != "") || !strings.Contains(compared.String(), test.advice) {
			t.Errorf("%s with %s: %v", test.orders, test.customers, compared)
		}
	}
	err := c.start(ordersOf(t, topics["sarama"], topics["kafka"], out), nil).wait()
	if _, refused := errors.AsType[*report.PlanError](err); !refused || !strings.Contains(err.Error(), "PartitionedBy(topology.SaramaHash)") {
		t.Errorf("the start returns %v", err)
	}
	c.start(ordersOf(t, topics["sarama"], topics["kafka"], out, topology.PartitionedBy(topology.SaramaHash)), nil).reach(stream.Running)
}

// The unknown partitioner might be either of the others, but not the hash by which those get repartitioned.
func TestRefusalNamesEveryTopicToRepartition(t *testing.T) {
	slow.Extra(t)
	s := newStrayShop(t)
	names := s.topic("names", 4)
	s.place(s.cities, byCRC, "Oslo", 0, 200)
	s.place(names, byAdler, "Ann", 0, 200)
	saramaOrders(t, s.addr, s.orders, sarama.NewHashPartitioner, 200)
	program := func(options ...topology.SourceOption) *topology.Plan {
		top := topology.New()
		from := func(topic string) texts { return top.From(textTopic(topic), options...) }
		from(s.orders).JoinTable(from(s.cities).ToTable("cities"), concatenate).JoinTable(from(names).ToTable("names"), concatenate).To(textTopic(s.parcels))
		return build(t, top)
	}
	refusal := s.refusal(program(), "PartitionedBy")
	for _, topic := range []string{s.cities, s.orders, names} {
		if !strings.Contains(refusal, "the producers of topic "+topic) {
			t.Errorf("the refusal doesn't name %s: %s", topic, refusal)
		}
	}
	s.awaitProcessed(s.start(program(topology.PartitionedBy(topology.OtherHash)), nil))
	s.expect(parcelsOf("orderOsloAnn", 0, 200))
}

// The target of a foreign key is often too small to tell which partitioner has written it.
func TestSmallTableOfAnotherPartitioner(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	orders := topology.NewTopic(c.topic("orders", 3), serde.String, serde.String)
	couriers := topology.NewTopic(c.topic("couriers", 3), serde.String, serde.String)
	out := topology.NewTopic(c.topic("out", 1), serde.String, serde.String)
	join := func(opts ...topology.SourceOption) *topology.Plan {
		top := topology.New()
		top.From(orders).ToTable("orders").JoinForeign("named", top.From(couriers, opts...).ToTable("couriers"),
			func(courier string) string { return courier }, func(_, name string) string { return name }).To(out)
		p, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	app := c.start(join(), nil)
	app.reach(stream.Running)
	saramaOrders(t, c.addr, couriers.Name, sarama.NewConsistentCRCHashPartitioner, 10)
	app.awaitStray(couriers.Name)

	config := c.appConfig()
	config.AppID += "-new"
	for p, wantsRefusal := range map[*topology.Plan]bool{join(): true, join(topology.PartitionedBy(topology.OtherHash)): false} {
		compared, err := admin.ComparePlan(t.Context(), p, config)
		if err != nil || compared.Compatible() == wantsRefusal || strings.Contains(compared.String(), "OtherHash") != wantsRefusal {
			t.Errorf("a new app gets %v and %v", compared, err)
		}
	}
}

// A table's rows are consistent with each other, so only the deploy can notice that its new lookups would go to other partitions.
func TestNewJoinOfATableOfAnotherPartitioner(t *testing.T) {
	slow.Extra(t)
	s := newStrayShop(t)
	s.place(s.cities, byCRC, "Oslo", 0, 40)
	table := planOf(t, func(from func(string) texts) {
		from(s.cities).ToTable("city-of-customer")
		from(s.orders).To(textTopic(s.topic("copies", 1)))
	})
	app := s.start(table, nil)
	s.awaitProcessed(app)
	app.stopped()
	s.rekeys = true
	s.refusal(s.program(), "PartitionedBy(topology.LibrdkafkaHash)")
}
