package schema_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantError checks that err contains a text, or that it is nil if the text is "".
func wantError(t testing.TB, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || (err != nil && !strings.Contains(err.Error(), text)) {
		t.Errorf("the error is %v, want %q", err, text)
	}
}

// registry is a fake registry and the connection to it.
type registry struct {
	t    *testing.T
	fake *srfake.Registry
	to   *serde.Registry
}

func newRegistry(t *testing.T, options ...srfake.Option) *registry {
	fake := srfake.New(options...)
	t.Cleanup(fake.Close)
	return &registry{t, fake, &serde.Registry{URLs: []string{fake.URL()}}}
}

// add adds a version to a subject, and returns the function that encodes JSON with it.
func (r *registry) add(subject string, format sr.SchemaType, text string) func(json string) []byte {
	r.t.Helper()
	_, version, err := r.fake.RegisterSchema(subject, sr.Schema{Type: format, Schema: text})
	must(r.t, err)
	encode, err := schemas.Of(r.to).Encoder(r.t.Context(), subject, version, "")
	must(r.t, err)
	return func(json string) []byte {
		r.t.Helper()
		data, err := encode([]byte(json))
		must(r.t, err)
		return data
	}
}

func avroRecord(name, fields string) string {
	return `{"type":"record","name":"` + name + `","namespace":"shop","fields":[` + fields + `]}`
}

// patiently repeats a call while the registry is slow, as it can be on a busy machine.
func patiently[T any](t testing.TB, call func() (T, error)) (result T, err error) {
	t.Helper()
	await.True(t, "an answer of the registry", func() bool {
		result, err = call()
		return !errors.Is(err, topology.ErrTemporary)
	})
	return result, err
}

// cluster is a broker and a registry.
type cluster struct {
	*registry
	config stream.Config
	client *client.Client
}

func newCluster(t *testing.T, partitions int32, topics ...string) *cluster {
	c := &cluster{registry: newRegistry(t)}
	c.config = stream.Config{AppID: "shop", Bootstrap: []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}, SchemaRegistry: c.to, Workers: 1}
	var err error
	c.client, err = client.New(client.Config{Bootstrap: c.config.Bootstrap})
	must(t, err)
	t.Cleanup(c.client.Close)
	for _, name := range topics {
		must(t, c.client.CreateTopics(t.Context(), client.NewTopic{Name: name, Partitions: partitions, Replication: 1}))
	}
	return c
}

func (c *cluster) newApp(top *topology.Topology) *stream.App {
	c.t.Helper()
	built, err := top.Build()
	must(c.t, err)
	app, err := stream.New(built, c.config)
	must(c.t, err)
	return app
}

// run runs an app until the test ends.
func (c *cluster) run(top *topology.Topology) *stream.App {
	app := c.newApp(top)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := app.Run(ctx); err != nil {
			c.t.Error(err)
		}
	})
	c.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return app
}

// rawRecord is a record of a topic.
type rawRecord struct {
	Topic      string
	Partition  int32
	Timestamp  int64 `json:",omitempty"`
	Key, Value []byte
	Headers    []record.Header `json:",omitempty"`
}

func (c *cluster) produce(records ...rawRecord) {
	c.t.Helper()
	p, err := c.client.NewProducer(c.t.Context(), client.ProducerConfig{})
	must(c.t, err)
	defer p.Close()
	for _, r := range records {
		to, err := p.Topic(c.t.Context(), r.Topic)
		must(c.t, err)
		if r.Timestamp == 0 {
			r.Timestamp = time.Now().UnixMilli()
		}
		must(c.t, to.Append(r.Partition, r.Timestamp, r.Key, r.Value, r.Headers))
	}
	must(c.t, p.Flush(c.t.Context()))
}

// all returns the committed records of a topic.
func all[K, V any](c *cluster, topic topology.Topic[K, V]) (records []*topology.Record[K, V]) {
	c.t.Helper()
	for r, err := range stream.Read(c.t.Context(), c.config, topic, stream.UntilEnd()) {
		must(c.t, err)
		records = append(records, r)
	}
	return records
}

// awaitRecords reads a topic until done reports true for its records so far.
func awaitRecords[K, V any](c *cluster, topic topology.Topic[K, V], done func([]*topology.Record[K, V]) bool) (records []*topology.Record[K, V]) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), await.Timeout)
	defer cancel()
	for r, err := range stream.Read(ctx, c.config, topic) {
		must(c.t, err)
		records = append(records, r)
		if done(records) {
			return records
		}
	}
	c.t.Fatalf("topic %s has only %+v", topic.Name, records)
	return nil
}
