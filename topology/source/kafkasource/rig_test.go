package kafkasource

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

type state = sourcetest.State[string, string]

var morning = time.Date(2024, 5, 1, 8, 0, 0, 0, time.UTC)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func asTable(h *source.Host) { h.Table = true }

// cluster is the cluster that a source reads. owner and reader are the logins of the test and of the source.
type cluster struct {
	address       string
	owner, reader []kgo.Opt
}

func startCluster(t *testing.T, opts ...brokertest.Option) cluster {
	opts = append(opts, brokertest.InMemoryDisk(), brokertest.Set("group.initial.rebalance.delay.ms", "0"))
	return cluster{address: brokertest.Start(t, opts...).Addr()}
}

func (c cluster) connect(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	defaults := []kgo.Opt{kgo.SeedBrokers(strings.Split(c.address, ",")...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.ProducerLinger(0)}
	client, err := kgo.NewClient(slices.Concat(defaults, c.owner, opts)...)
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

// upstream is a topic that a test writes.
type upstream struct {
	cluster
	t     *testing.T
	name  string
	admin *kadm.Client
}

// create creates a topic with the test's name. settings have the form NAME=VALUE.
func (c cluster) create(t *testing.T, partitions int32, settings ...string) *upstream {
	u := &upstream{cluster: c, t: t, name: "in." + strings.ReplaceAll(t.Name(), "/", "."), admin: kadm.NewClient(c.connect(t))}
	config := map[string]*string{"retention.ms": new("-1")}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		config[name] = &value
	}
	_, err := u.admin.CreateTopic(t.Context(), partitions, int16(1+strings.Count(c.address, ",")), config, u.name)
	must(t, err)
	u.awaitPartitions(partitions)
	return u
}

func (u *upstream) awaitPartitions(want int32) {
	await.True(u.t, "the source sees the partitions", func() bool {
		n, _ := u.source().Partitions(u.t.Context()) // the topic or the permission may not be known yet
		return n == want
	})
}

func (u *upstream) grow(partitions int32) {
	grown, err := u.admin.UpdatePartitions(u.t.Context(), int(partitions), u.name)
	must(u.t, cmp.Or(err, grown.Error()))
	u.awaitPartitions(partitions)
}

func (u *upstream) source() *Source[string, string] {
	s := Topic(u.address, u.name, serde.String, serde.String, u.reader...)
	s.idleWait = 5 * time.Millisecond
	return s
}

// at returns a record for a minute after morning. An empty key or value stands for null.
func at(minute int, partition int32, key, value string) *kgo.Record {
	r := &kgo.Record{Partition: partition, Timestamp: morning.Add(time.Duration(minute) * time.Minute)}
	if key != "" {
		r.Key = []byte(key)
	}
	if value != "" {
		r.Value = []byte(value)
	}
	return r
}

func (u *upstream) write(records ...*kgo.Record) {
	u.t.Helper()
	must(u.t, u.connect(u.t, kgo.DefaultProduceTopic(u.name)).ProduceSync(u.t.Context(), records...).FirstErr())
}

// begin writes records in a transaction, and returns the function that ends it.
func (u *upstream) begin(records ...*kgo.Record) (end func(kgo.TransactionEndTry)) {
	client := u.connect(u.t, kgo.DefaultProduceTopic(u.name), kgo.TransactionalID(fmt.Sprint(u.name, time.Now().UnixNano())))
	must(u.t, client.BeginTransaction())
	must(u.t, client.ProduceSync(u.t.Context(), records...).FirstErr())
	return func(outcome kgo.TransactionEndTry) { must(u.t, client.EndTransaction(u.t.Context(), outcome)) }
}

func caughtUp(s state) bool { return s.CaughtUp }

func expectValues(t *testing.T, s state, want string) {
	t.Helper()
	var got []string
	for _, r := range s.Records {
		got = append(got, r.Value)
	}
	if strings.Join(got, " ") != want {
		t.Errorf("got the values %q, want %q", got, want)
	}
}

func expectStop(t *testing.T, run *sourcetest.Run[string, string], reason string) {
	t.Helper()
	if err := run.Wait(); !errors.Is(err, source.ErrCannotResume) || !strings.Contains(err.Error(), reason) {
		t.Errorf("got %v, want ErrCannotResume with %q", err, reason)
	}
}
