package brokertest_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// TestHeavyUsers is the counterpart of TestBadInput. It runs honest workloads that Kafka accepts, from one address
// and from several. The broker has its default limits, and must refuse nothing.
func TestHeavyUsers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		quick bool
		run   func(*heavyUser)
	}{
		{"a transactional id for each checkpoint", false, takeAnIDPerCheckpoint},
		{"slow producers behind a proxy", false, uploadSlowly},
		{"short-lived producers", false, produceOnce},
		{"many mirrored groups", false, mirrorGroups},
		{"wrong passwords next door", true, logInAmongFailures},
		{"many connections", true, connectThroughNAT},
		{"a storm of TLS logins", false, reconnectAtOnce},
		{"batches that compress well", true, sendCompressible},
		{"large requests", false, sendLargeRequests},
		{"a large group", false, joinLargeGroup},
		{"many long polls", false, pollManyPartitions},
		{"an import of quotas", true, importQuotas},
	} {
		t.Run(c.name, func(t *testing.T) {
			if !c.quick {
				slow.Test(t)
				if testing.Short() {
					t.Skip("this workload takes too long under the race detector")
				}
			}
			eachOrigin(t, func(t *testing.T, addresses int) func(round int) {
				u := &heavyUser{t: t}
				u.addresses = addresses
				return func(round int) {
					u.round = round
					c.run(u)
				}
			})
		})
	}
}

// heavyUser is a workload with a broker of its own.
type heavyUser struct {
	t       *testing.T
	broker  *brokertest.Broker
	address string
	origin
}

// start starts the broker with settings (name=value), none of which may be a limit. In a later round, it kills and restarts it.
func (u *heavyUser) start(settings ...string) {
	if u.round > 0 {
		u.broker.Kill()
		u.broker.Restart()
		return
	}
	opts := []brokertest.Option{brokertest.InMemoryDisk(), brokertest.Set("node.id", "1")}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		opts = append(opts, brokertest.Set(name, value))
	}
	u.broker = brokertest.Start(u.t, opts...)
	u.address = u.broker.Addr()
}

func (u *heavyUser) connect() *wireConn {
	u.t.Helper()
	c, err := u.dialNext(u.address)
	if err != nil {
		u.t.Fatal(err)
	}
	u.t.Cleanup(func() { c.Close() })
	return &wireConn{c, u.t}
}

// createTopic creates the topic "data".
func (u *heavyUser) createTopic(partitions int32, configs ...kmsg.CreateTopicsRequestTopicConfig) {
	c := u.connect()
	c.exchange(&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000,
		Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "data", NumPartitions: partitions, ReplicationFactor: 1, Configs: configs}}}, 7)
	c.succeed(produceToAll(partitions, batchOfSize(1, false)), 9)
}

// each calls f for 0 to n-1 on a number of connections at once, and ends the test at the first error.
func (u *heavyUser) each(n, connections int, f func(c *wireConn, i int) error) {
	u.t.Helper()
	var all errgroup.Group
	for first := range connections {
		c := u.connect()
		all.Go(func() error {
			for i := first; i < n; i += connections {
				if err := f(c, i); err != nil {
					return fmt.Errorf("number %d: %w", i, err)
				}
			}
			return nil
		})
	}
	if err := all.Wait(); err != nil {
		u.t.Fatal(err)
	}
}

// failure returns the error of an exchange, or one in its response.
func failure(response kmsg.Response, err error) error {
	if err != nil {
		return err
	}
	if _, refusal, ok := strings.Cut(render(reflect.ValueOf(response), false), "error="); ok {
		return fmt.Errorf("%.100s", refusal)
	}
	return nil
}

// produceToAll returns a request with the same batch for each partition of the topic "data".
func produceToAll(partitions int32, batch []byte) *kmsg.ProduceRequest {
	r := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{{Topic: "data"}}}
	for p := range partitions {
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
	}
	return r
}

// takeAnIDPerCheckpoint does what the exactly-once sink of Flink does in eight hours.
func takeAnIDPerCheckpoint(u *heavyUser) {
	u.start(oneTransactionPartition)
	initOf := func(id string) kmsg.Request {
		return &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 60_000}
	}
	c := u.connect()
	c.succeed(&kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKey: "first"}, 3)
	c.succeed(initOf("first"), 2)
	u.each(11_520, 16, func(c *wireConn, i int) error {
		return failure(c.request(initOf(fmt.Sprintf("sink-%d-%d-%d", u.round, i%4, i/4)), 2))
	})
}

// uploadSlowly sends batches of 500 KB at 400 kbit/s for three seconds, and then the rest.
func uploadSlowly(u *heavyUser) {
	u.start()
	u.createTopic(1)
	request := produceToAll(1, batchOfSize(500_000, false))
	frame := encode(request)
	u.each(40, 40, func(c *wireConn, _ int) error {
		for piece := range slices.Chunk(frame[:150_000], 5000) {
			_, _ = c.Write(piece) // answer fails too
			time.Sleep(100 * time.Millisecond)
		}
		_, _ = c.Write(frame[150_000:])
		return failure(c.answer(request))
	})
}

// produceOnce is a job that starts every minute for more than a day, and writes to 50 partitions.
func produceOnce(u *heavyUser) {
	u.start()
	u.createTopic(50)
	u.each(1700, 8, func(c *wireConn, i int) error {
		b := record.NewBuilder(record.CodecNone)
		b.SetProducer(int64(u.round*1700+i), 0, 0)
		b.Append(time.Now().UnixMilli(), nil, nil, nil)
		return failure(c.request(produceToAll(50, b.Build(nil)), 9))
	})
}

// mirrorGroups commits offsets as MirrorMaker does.
func mirrorGroups(u *heavyUser) {
	u.start(fewGroupPartitions)
	u.createTopic(60)
	u.connect().commitOffset("first", "data")
	u.each(2500, 8, func(c *wireConn, i int) error {
		commit := commitOf(fmt.Sprint("group-", u.round, "-", i), "data")
		for p := int32(1); p < 60; p++ {
			commit.Topics[0].Partitions = append(commit.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p})
		}
		return failure(c.request(commit, 8))
	})
}

// logInAmongFailures logs in at a new broker, from an address whose other clients keep trying an old password.
func logInAmongFailures(u *heavyUser) {
	u.start("listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN", "sasl.initial.users.file=testdata/acl-users.txt")
	logIn := func(user, password string) error {
		c, err := u.dialNext(u.address)
		if err != nil {
			return err
		}
		defer c.Close()
		_, err = logInOn(c, "PLAIN", "\x00"+user+"\x00"+password)
		return err
	}
	ctx, stop := context.WithCancel(u.t.Context())
	var neighbors sync.WaitGroup
	defer neighbors.Wait()
	defer stop()
	var failed atomic.Int32
	for range 30 {
		neighbors.Go(func() {
			for ctx.Err() == nil {
				if logIn("bob", "outdated") == kerr.SaslAuthenticationFailed {
					failed.Add(1)
				}
			}
		})
	}
	await.True(u.t, "the neighbors have failed often", func() bool { return failed.Load() >= 90 })
	if err := logIn("alice", "password"); err != nil {
		u.t.Errorf("the first attempt with the right password: %v", err)
	}
}

func connectThroughNAT(u *heavyUser) {
	u.start()
	u.each(1100, 1100, func(c *wireConn, _ int) error { return failure(c.request(&kmsg.MetadataRequest{}, 9)) })
}

// reconnectAtOnce begins more TLS handshakes than login.max.connections allows at a time.
func reconnectAtOnce(u *heavyUser) {
	s := newSecured(u.t)
	u.start(s.settings("SSL", "login.timeout.ms=60000")...) // other tests share the processors
	config := s.tls("")
	config.InsecureSkipVerify = true
	u.each(700, 700, func(c *wireConn, _ int) error {
		return failure((&wireConn{tls.Client(c.Conn, config), u.t}).request(&kmsg.MetadataRequest{}, 9))
	})
}

// sendCompressible sends 20 MiB of JSON in one batch, and many batches of zeros, as benchmarks do.
func sendCompressible(u *heavyUser) {
	u.start()
	u.createTopic(1)
	line := []byte(`{"sensor":"boiler-1","status":"ok","temperature":21.5}` + "\n")
	for _, codec := range []record.Codec{record.CodecZstd, record.CodecGzip, record.CodecLZ4} {
		b := record.NewBuilder(codec)
		b.Append(time.Now().UnixMilli(), nil, bytes.Repeat(line, 20<<20/len(line)), nil)
		if err := failure(u.connect().request(produceToAll(1, b.Build(nil)), 9)); err != nil {
			u.t.Errorf("%s: %v", codec, err)
		}
	}
	zeros := smallBomb()
	u.each(400, 40, func(c *wireConn, _ int) error { return failure(c.request(produceToAll(1, zeros), 9)) })
}

// sendLargeRequests sends more at once than the share of one client, in requests of 50 MB.
func sendLargeRequests(u *heavyUser) {
	u.start()
	u.createTopic(50)
	request := produceToAll(50, batchOfSize(1_000_000, false))
	frame := encode(request)
	u.each(4, 4, func(c *wireConn, _ int) error {
		_, _ = c.Write(frame) // answer fails too
		return failure(c.answer(request))
	})
}

func joinLargeGroup(u *heavyUser) {
	u.start(fewGroupPartitions, "group.consumer.session.timeout.ms=900000")
	u.createTopic(1)
	u.connect().commitOffset("first", "data")
	u.each(2100, 8, func(c *wireConn, i int) error {
		join := joinOf("large", fmt.Sprint("member-", i))
		join.SubscribedTopicNames = []string{"data"}
		return failure(c.request(join, 1))
	})
}

// pollManyPartitions has consumers without fetch sessions wait for longer than a stalled request may hold memory.
func pollManyPartitions(u *heavyUser) {
	u.start()
	u.createTopic(200)
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version = 12
	fetch.MaxWaitMillis = 3000
	fetch.MinBytes = 1
	fetch.SessionEpoch = -1
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "data"}}
	for n := range int32(200) {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = n
		p.FetchOffset = int64(1 + u.round)
		p.PartitionMaxBytes = 1 << 20
		fetch.Topics[0].Partitions = append(fetch.Topics[0].Partitions, p)
	}
	frame := encode(fetch)
	u.each(500, 500, func(c *wireConn, _ int) error {
		_, _ = c.Write(frame) // answer fails too
		_, err := c.answer(fetch)
		return err
	})
}

func importQuotas(u *heavyUser) {
	u.start()
	u.each(10, 1, func(c *wireConn, i int) error {
		request := &kmsg.AlterClientQuotasRequest{}
		for n := range 1000 {
			request.Entries = append(request.Entries, quotaEntry(fmt.Sprint("user=", i*1000+n), "producer_byte_rate", 1e6))
		}
		return failure(c.request(request, 1))
	})
}

// Producers with acks=all send several times the memory of the leader while its follower cannot write. The leader must take
// all of it, and still answer a producer that does not need the follower.
func TestSlowReplicaHoldsNoMemory(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	resume := make(chan struct{})
	var started atomic.Int32
	cluster := brokertest.StartCluster(t, 2, brokertest.Set("queued.max.request.bytes", "4194304"), brokertest.Set("replica.lag.time.max.ms", "600000"),
		brokertest.Set("broker.session.timeout.ms", "60000"), brokertest.Configure(func(c *broker.Config) {
			follower := started.Add(1) == 2
			c.DataDir = "logs"
			sealed.Edit(c).Disk = vfs.NewFaulty(vfs.NewMem(), func(o vfs.Operation) error {
				if follower && o.Kind == vfs.KindWrite && o.Size > 100_000 && strings.Contains(o.Path, "data-0") {
					<-resume
				}
				return nil
			})
		}))
	resumeOnce := sync.OnceFunc(func() { close(resume) })
	defer resumeOnce()
	leader := cluster.Node(0)
	other := connectAs(t, leader.Addr(), "")
	replicas := []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{leader.Running().NodeID(), cluster.Node(1).Running().NodeID()}}}
	other.succeed(&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "data", NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: replicas}}}, 7)
	other.succeed(produceToAll(1, batchOfSize(1, false)), 9)

	const producers, inFlight = 8, 5
	large := produceToAll(1, batchOfSize(200_000, false))
	var conns []*wireConn
	for range producers {
		c := connectAs(t, leader.Addr(), "")
		conns = append(conns, c)
		go c.Write(bytes.Repeat(encode(large), inFlight))
	}
	quick := produceToAll(1, batchOfSize(32<<10, false))
	own := int64(0)
	quick.Acks = 1
	await.True(t, "the leader has written all waiting requests", func() bool {
		own++
		return other.succeed(quick, 9).(*kmsg.ProduceResponse).Topics[0].Partitions[0].BaseOffset == own+producers*inFlight
	})
	if _, err := conns[0].receive(time.Millisecond); err == nil {
		t.Fatal("a request with acks=all did not wait for the follower")
	}
	resumeOnce()
	for _, c := range slices.Repeat(conns, inFlight) {
		if err := failure(c.answer(large)); err != nil {
			t.Fatal(err)
		}
	}
}
