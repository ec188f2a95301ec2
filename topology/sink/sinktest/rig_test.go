package sinktest_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

type (
	target = sinktest.Target[string, string]
	batch  = sink.Batch[string, string]
)

var (
	input   = topology.NewTopic("in", serde.String, serde.String)
	letters = topology.NewTopic("letters", serde.String, serde.String)
	waiting = client.Partition{Topic: "app-out-sink"}
)

// rig runs an app that copies its input to a target.
type rig struct {
	*testing.T
	config  stream.Config
	client  *client.Client
	metrics *prometheus.Registry
	app     *stream.App
	stop    func() error
}

func newRig(t *testing.T) *rig {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.InMemoryNetwork())
	r := &rig{T: t, metrics: prometheus.NewRegistry()}
	r.config = stream.Config{AppID: "app", Bootstrap: []string{b.Addr()}, Dialer: b.Dial, Workers: 1, Metrics: r.metrics}
	r.config.Logger = zerolog.New(zerolog.NewTestWriter(t)).Level(zerolog.WarnLevel)
	var err error
	r.client, err = client.New(client.Config{Bootstrap: r.config.Bootstrap, Dialer: b.Dial})
	r.must(err)
	t.Cleanup(r.client.Close)
	r.create(input.Name)
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) create(topic string) {
	r.must(r.client.CreateTopics(r.Context(), client.NewTopic{Name: topic, Partitions: 1, Replication: -1}))
}

func (r *rig) start(to sink.Target[string, string], options ...topology.SerdeOption) {
	t := topology.New()
	t.From(input).ToSink("out", to, options...)
	r.run(t)
}

func (r *rig) run(t *topology.Topology) {
	plan, err := t.Build()
	r.must(err)
	app, err := stream.New(plan, r.config)
	r.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() {
		err := app.Run(ctx)
		r.Logf("the app has ended: %v", err)
		ended <- err
	}()
	stop := sync.OnceValue(func() error { cancel(); return <-ended })
	r.Cleanup(func() { _ = stop() })
	r.app = app
	r.stop = stop
}

// send writes a record for each letter.
func (r *rig) send(values string) {
	w, err := stream.NewWriter(r.config, input)
	r.must(err)
	defer w.Close()
	var records []*topology.Record[string, string]
	for _, v := range values {
		records = append(records, &topology.Record[string, string]{Key: string(v), Value: string(v)})
	}
	r.must(w.WriteRecords(r.Context(), records...))
}

func (r *rig) expect(to *target, want string) {
	r.Helper()
	await.True(r, "the target has "+want, func() bool { return len(to.Records()) >= len(want) })
	var got strings.Builder
	for _, record := range to.Records() {
		got.WriteString(record.Value)
	}
	if got.String() != want {
		r.Fatalf("the target has %q, want %q", &got, want)
	}
}

func (r *rig) awaitFailure(text string) {
	r.Helper()
	await.True(r, "the health of the sink shows "+text, func() bool {
		sinks := r.app.Health().Sinks
		return len(sinks) == 1 && sinks[0].Failure != nil && strings.Contains(sinks[0].Failure.Error, text)
	})
}

// awaitMetric waits until a metric is positive.
func (r *rig) awaitMetric(name string) {
	r.Helper()
	await.True(r, name, func() bool {
		families, err := r.metrics.Gather()
		r.must(err)
		for _, f := range families {
			m := f.Metric[0]
			if f.GetName() == "leat_stream_"+name {
				return m.GetCounter().GetValue()+m.GetGauge().GetValue() > 0
			}
		}
		return false
	})
}
