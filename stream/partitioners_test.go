package stream_test

import (
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/health/monitor"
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

func customers(n int) []plan.Record {
	var out []plan.Record
	for k := range n {
		out = append(out, plan.Record{Timestamp: 1, Key: fmt.Appendf(nil, "c%d", k), Value: []byte("somebody")})
	}
	return out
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
	await.True(t, "the problem is reported", func() bool {
		return slices.ContainsFunc(app.Health().Problems, func(p report.Problem) bool { return p.Kind == "misplaced-keys" && p.Subject == couriers.Name })
	})

	config := c.appConfig()
	config.AppID += "-new"
	for p, wantsRefusal := range map[*topology.Plan]bool{join(): true, join(topology.PartitionedBy(topology.OtherHash)): false} {
		compared, err := admin.ComparePlan(t.Context(), p, config)
		if err != nil || compared.Compatible() == wantsRefusal || strings.Contains(compared.String(), "OtherHash") != wantsRefusal {
			t.Errorf("a new app gets %v and %v", compared, err)
		}
	}
}

// If keys partitioned by sarama or librdkafka arrive after startup, the app reports them once and suggests a fix.
// With that fix, every order matches its customer.
func TestKeysOfOtherPartitioners(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for _, test := range []struct {
		by   topology.Partitioner
		make sarama.PartitionerConstructor
	}{{topology.SaramaHash, sarama.NewHashPartitioner}, {topology.LibrdkafkaHash, sarama.NewConsistentCRCHashPartitioner}} {
		t.Run(string(test.by), func(t *testing.T) {
			c := newCluster(t)
			in := c.topic("orders", 4)
			names := c.topic("customers", 4)
			out := c.topic("out", 1)
			c.produce(names, customers(200)...)

			told := make(chan error, 100)
			app := c.start(ordersOf(t, in, names, out), func(cfg *stream.Config) { cfg.OnError = func(err error) { told <- err } })
			app.reach(stream.Running)
			saramaOrders(t, c.addr, in, test.make, 200)
			var wrong *monitor.PartitionerError
			select {
			case err := <-told:
				if !errors.As(err, &wrong) || wrong.Topic != in || wrong.Partitioner != string(test.by) {
					t.Fatalf("reported %v", err)
				}
			case <-time.After(await.Timeout):
				t.Fatal("nothing is reported")
			}
			app.stopped()
			if len(told) > 0 {
				t.Errorf("reported once more: %v", <-told)
			}

			out = c.topic("repartitioned", 1)
			var mu sync.Mutex
			app = c.start(ordersOf(t, in, names, out, topology.PartitionedBy(test.by)), func(cfg *stream.Config) {
				cfg.AppID += "-2"
				cfg.OnError = func(err error) { mu.Lock(); defer mu.Unlock(); t.Error(err) }
			})
			for read := int64(0); read < 200; time.Sleep(10 * time.Millisecond) { // customers before their orders
				read = 0
				for _, task := range app.Health().Tasks {
					for _, input := range task.Inputs {
						if input.Topic == names {
							read += input.Committed
						}
					}
				}
			}
			saramaOrders(t, c.addr, in, test.make, 200)
			found := make(map[string]bool)
			c.reader(out).until("every order with its customer", func(r plan.Record) bool {
				found[string(r.Key)] = true
				return len(found) == 200
			})
			app.stopped()
		})
	}
}
