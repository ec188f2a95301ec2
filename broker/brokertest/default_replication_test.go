package brokertest_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// defaultsClient creates and checks topics through one broker, without choosing a replication factor.
type defaultsClient struct {
	t    *testing.T
	addr string
}

func (c defaultsClient) create(topic string) {
	c.t.Helper()
	await.True(c.t, "topic "+topic, func() bool {
		_, err := admin(c.t, c.addr).CreateTopic(clusterContext(c.t), 1, -1, nil, topic)
		return err == nil || errors.Is(err, kerr.TopicAlreadyExists)
	})
}

// produce writes a record with acks=all, and lets the broker create the topic if it is missing.
func (c defaultsClient) produce(topic string, opts ...kgo.Opt) error {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.addr), kgo.AlwaysRetryEOF(), kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(-1))...)
	if err != nil {
		return err
	}
	defer client.Close()
	return client.ProduceSync(clusterContext(c.t), &kgo.Record{Topic: topic}).FirstErr()
}

func (c defaultsClient) mustProduce(topic string) {
	c.t.Helper()
	if err := c.produce(topic); err != nil {
		c.t.Fatalf("produce to %s: %v", topic, err)
	}
}

// expect checks a topic's replication factor, and the min.insync.replicas that DescribeConfigs shows.
func (c defaultsClient) expect(topic string, replicas int, minInSync string) {
	c.t.Helper()
	shown := metadataAt(c.t, c.addr)
	await.True(c.t, "the partitions of "+topic, func() bool {
		found := shown(topic)
		return found != nil && len(found[0].Partitions) > 0
	})
	if got := shown(topic)[0].Partitions[0].Replicas; len(got) != replicas {
		c.t.Fatalf("%s has the replicas %v, want %d", topic, got, replicas)
	}
	a := admin(c.t, c.addr)
	await.True(c.t, topic+" with min.insync.replicas="+minInSync, func() bool {
		configs, err := a.DescribeTopicConfigs(clusterContext(c.t), topic)
		return err == nil && describedValue(configs, "min.insync.replicas") == minInSync
	})
}

func describedValue(configs kadm.ResourceConfigs, name string) string {
	for _, config := range configs[0].Configs {
		if config.Key == name {
			return config.MaybeValue()
		}
	}
	return ""
}

// joining makes a broker join the cluster of another broker.
func joining(member *brokertest.Broker) brokertest.Option {
	return brokertest.Configure(func(c *broker.Config) {
		c.Gossip = "127.0.0.1:0"
		c.Join = []string{member.Running().GossipAddr()}
	})
}

// withLogHook calls f with each message that a broker logs, on the goroutine that logs it.
func withLogHook(f func(message string)) brokertest.Option {
	hook := zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) { f(message) })
	return brokertest.Configure(func(c *broker.Config) { c.Logger = zerolog.New(nil).Hook(hook) })
}

// loggedMessages collects what brokers log.
type loggedMessages struct {
	mu   sync.Mutex
	text string
}

func (l *loggedMessages) add(message string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text += message + "\n"
}

func (l *loggedMessages) contain(part string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text, part)
}

func TestClusterKeepsThreeCopies(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	cluster := brokertest.StartCluster(t, 3)
	c := defaultsClient{t, cluster.Addrs()[0]}
	c.create("before")
	c.mustProduce("before")

	cluster.Wipe(2)
	c.create("during")
	c.mustProduce("automatic")
	a := admin(t, c.addr)
	await.True(t, "the coordinators", func() bool {
		return a.FindGroupCoordinators(clusterContext(t), "group").Ok() && a.FindTxnCoordinators(clusterContext(t), "producer").Ok()
	})
	topics := []string{"before", "during", "automatic", offsetsTopic, "__transaction_state"}
	for _, topic := range topics {
		c.expect(topic, 3, "2")
	}

	cluster.Restart(2)
	for _, topic := range topics {
		await.True(t, "three copies of "+topic, func() bool { return replicated(t, a, topic, 3) })
	}
}

func TestDefaultsFollowAGrowingCluster(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	var logged loggedMessages
	first := brokertest.Start(t, withLogHook(logged.add), brokertest.Configure(func(b *broker.Config) { b.Gossip = "127.0.0.1:0" }))
	join := joining(first)
	c := defaultsClient{t, first.Addr()}
	c.create("one")
	if logged.contain("fewer replicas") {
		t.Error("a single broker warns about a topic with one replica")
	}
	second := brokertest.Start(t, join)
	c.create("two")
	third := brokertest.Start(t, join)
	c.create("three")

	c.expect("one", 1, "1")
	c.expect("two", 2, "1")
	c.expect("three", 3, "2")
	if !logged.contain("--replication-factor 3") {
		t.Error("the controller has not reported the older topics")
	}
	configs, err := admin(t, c.addr).DescribeBrokerConfigs(clusterContext(t), 1)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"default.replication.factor": "3", "offsets.topic.replication.factor": "3", "min.insync.replicas": "2"} {
		if got := describedValue(configs, name); got != want {
			t.Errorf("the broker shows %s=%s, want %s", name, got, want)
		}
	}

	second.Stop()
	third.Stop()
	c.mustProduce("one")
	c.mustProduce("two")
	await.True(t, "a refusal to keep only one of three copies", func() bool {
		err := c.produce("three", kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
		if err == nil {
			t.Fatal("a single replica has acknowledged a record")
		}
		return errors.Is(err, kerr.NotEnoughReplicas)
	})
}

func TestSettingsOverrideThreeCopies(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	cluster := brokertest.StartCluster(t, 3, brokertest.Set("default.replication.factor", "2"), brokertest.Set("min.insync.replicas", "2"))
	c := defaultsClient{t, cluster.Addrs()[0]}
	c.create("orders")
	c.expect("orders", 2, "2")
}

// Pre-release versions stored min.insync.replicas=1 for the whole cluster.
func TestStoredMinInSyncIsReportedAndCanBeRemoved(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	var logged loggedMessages
	cluster := brokertest.StartCluster(t, 3, withLogHook(logged.add))
	c := defaultsClient{t, cluster.Addrs()[0]}
	alter := func(op kadm.IncrementalOp) {
		change := []kadm.AlterConfig{{Op: op, Name: "min.insync.replicas", Value: new("1")}}
		await.True(t, "the change of the setting", func() bool {
			results, err := admin(t, c.addr).AlterBrokerConfigs(clusterContext(t), change)
			return err == nil && results[0].Err == nil
		})
	}
	alter(kadm.SetConfig)
	c.create("orders")
	c.expect("orders", 3, "1")
	cluster.Node(2).Stop()
	cluster.Restart(2)
	if !logged.contain("--unset min.insync.replicas") {
		t.Error("the broker has not warned about the stored value")
	}
	alter(kadm.DeleteConfig)
	c.expect("orders", 3, "2")
}

// The second broker is held up just before it registers, until the third broker waits for it.
// If the third broker served clients without waiting, the topic would get only two replicas.
func TestNewBrokerWaitsForOthersToRegister(t *testing.T) {
	t.Parallel()
	first := brokertest.Start(t, brokertest.Configure(func(b *broker.Config) { b.Gossip = "127.0.0.1:0" }))
	join := joining(first)
	var secondLog loggedMessages
	var starting sync.WaitGroup
	defer starting.Wait()
	held, release := context.WithCancel(t.Context())
	defer release()

	starting.Go(func() {
		brokertest.Start(t, join, withLogHook(func(message string) {
			secondLog.add(message)
			if message == "joined the cluster" {
				<-held.Done()
			}
		}))
	})
	await.True(t, "the second broker to join", func() bool { return secondLog.contain("joined the cluster") })
	third := brokertest.Start(t, join, withLogHook(func(message string) {
		if message == "waiting for the other brokers to register" {
			release()
		}
	}))
	if held.Err() == nil {
		t.Fatal("the third broker has not waited for the second")
	}
	c := defaultsClient{t, third.Addr()}
	c.create("orders")
	c.expect("orders", 3, "2")
}
