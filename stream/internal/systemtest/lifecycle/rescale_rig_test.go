package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/rescale"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// before and after are the partition counts before and after a typical rescale.
const before, after = 2, 6

type (
	text   = topology.Stream[string, string]
	record = topology.Record[string, string]
)

// rescaleRig is a cluster with the topics "events", "rows" and "out", and an app that uses them.
type rescaleRig struct {
	checker
	client *client.Client
	prefix string
	config stream.Config
	plan   *topology.Plan
	later  time.Duration // is added to the clock of rescaleWith
	// problems has what the app has reported.
	mu       sync.Mutex
	problems []string
}

// newRescaleRig starts a broker, unless LEAT_TEST_KAFKA names a running cluster.
func newRescaleRig(t *testing.T) *rescaleRig {
	t.Parallel()
	address := os.Getenv("LEAT_TEST_KAFKA")
	if address == "" {
		address = brokertest.Start(t, brokertest.InMemoryDisk()).Addr()
	}
	r := &rescaleRig{checker: checker{t}, prefix: fmt.Sprintf("t%d-", time.Now().UnixNano())}
	r.config = stream.Config{
		AppID: r.prefix + "app", Bootstrap: []string{address}, Workers: 2, CommitInterval: 20 * time.Millisecond,
		Logger: zerolog.New(zerolog.NewTestWriter(t)).Level(zerolog.WarnLevel),
		OnError: func(err error) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.problems = append(r.problems, err.Error())
		},
	}
	sealed.Edit(&r.config).FirstRead = func() int64 { return 0 } // the input is live, but its event times are simulated
	var err error
	r.client, err = client.New(client.Config{Bootstrap: r.config.Bootstrap})
	r.must(err)
	t.Cleanup(r.client.Close)
	for _, name := range []string{"events", "rows", "out"} {
		r.must(r.client.CreateTopics(t.Context(), client.NewTopic{Name: r.prefix + name, Partitions: before, Replication: -1, Config: map[string]string{"retention.ms": "-1"}}))
	}
	return r
}

func (r *rescaleRig) topic(name string) topology.Topic[string, string] {
	return topology.NewTopic(r.prefix+name, serde.String, serde.String)
}

// tick is the value of records that only move the time of their partition.
const tick = "tick"

// build sets a plan whose operators read the inputs without a repartition, and write to "out".
func (r *rescaleRig) build(operators func(events, rows func() *text) *text) {
	r.Helper()
	top := topology.New()
	read := func(name string) func() *text {
		return func() *text { return top.From(r.topic(name)).Filter(func(v string) bool { return v != tick }) }
	}
	operators(read("events"), read("rows")).To(r.topic("out"))
	r.use(top)
}

func (r *rescaleRig) use(top *topology.Topology) {
	r.Helper()
	var err error
	r.plan, err = top.Build()
	r.must(err)
}

// keyed returns an event in the partition that its key has among n.
func keyed(topic, key, value string, at int64, n int32) event {
	return event{Topic: topic, Partition: client.PartitionOf([]byte(key), n), Key: key, Value: value, At: at}
}

func (r *rescaleRig) write(events ...event) {
	r.Helper()
	producer, err := r.client.NewProducer(r.Context(), client.ProducerConfig{})
	r.must(err)
	defer producer.Close()
	for _, e := range events {
		to, err := producer.Topic(r.Context(), r.prefix+e.Topic)
		r.must(err)
		var key []byte
		if e.Key != "" {
			key = []byte(e.Key)
		}
		r.must(to.Append(e.Partition, e.At, key, []byte(e.Value), nil))
	}
	r.must(producer.Flush(r.Context()))
}

func (r *rescaleRig) grow(total int, names ...string) {
	r.Helper()
	for _, name := range names {
		r.must(r.client.AddPartitions(r.Context(), total, r.prefix+name))
	}
}

// start runs the app until stop.
func (r *rescaleRig) start() (app *stream.App, stop func()) {
	r.Helper()
	app, err := stream.New(r.plan, r.config)
	r.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := app.Run(ctx); err != nil {
			r.Error(err)
		}
	})
	stop = func() {
		app.Pause() // prevents the drain, so that rescales find records in flight
		cancel()
		running.Wait()
	}
	r.Cleanup(stop)
	return app, stop
}

// refusesToStart checks that the app ends with an error that has a text.
func (r *rescaleRig) refusesToStart(want string) {
	r.Helper()
	app, err := stream.New(r.plan, r.config)
	r.must(err)
	ctx, cancel := context.WithTimeout(r.Context(), await.Timeout)
	defer cancel()
	r.wantError(app.Run(ctx), want)
}

func (r *rescaleRig) committed() plantopic.Offsets {
	committed, err := plantopic.ReadOffsets(r.Context(), r.client, r.config.AppID)
	r.must(err)
	return committed
}

// ends returns the ends of all topics of the test.
func (r *rescaleRig) ends() map[client.Partition]int64 {
	topics, err := r.client.Topics(r.Context())
	r.must(err)
	var partitions []client.Partition
	for name, topic := range topics {
		for p := range topic.Partitions {
			if strings.HasPrefix(name, r.prefix) {
				partitions = append(partitions, client.Partition{Topic: name, Partition: int32(p)})
			}
		}
	}
	ends, err := r.client.ListOffsets(r.Context(), partitions, client.LatestOffset, false)
	r.must(err)
	return ends
}

// runInput runs the app until it has read its input, except for some records at the end of each partition, and until each
// sub-topology has processed something.
func (r *rescaleRig) runInput(except int64) {
	r.Helper()
	ends := r.ends()
	_, stop := r.start()
	await.True(r.T, "the app has read its input", func() bool {
		committed := r.committed()
		return !slices.ContainsFunc(plan.Open(r.plan).SubTopologies, func(sub plan.SubTopology) bool {
			started := false
			for _, s := range sub.Sources {
				for n := range int32(2 * after) {
					p := client.Partition{Topic: s.FullName(r.config.AppID), Partition: n}
					if !s.Internal && committed[p].Offset < ends[p]-except {
						return true
					}
					started = started || committed[p].Checkpoint.Task.StreamTime >= 0
				}
			}
			return !started
		})
	})
	stop()
}

// output returns the committed records of "out".
func (r *rescaleRig) output() (all []*record) {
	for record, err := range stream.Read(r.Context(), r.config, r.topic("out"), stream.UntilEnd()) {
		r.must(err)
		all = append(all, record)
	}
	return all
}

// verify runs the app until it has as many results as are expected, and compares all that it has written.
func (r *rescaleRig) verify(want []string) {
	r.Helper()
	_, stop := r.start()
	ctx, cancel := context.WithTimeout(r.Context(), await.Timeout)
	defer cancel()
	seen := 0
	for _, err := range stream.Read(ctx, r.config, r.topic("out")) {
		seen++
		if err != nil || seen >= len(want) {
			break
		}
	}
	stop()
	var got []string
	for _, record := range r.output() {
		got = append(got, record.Value)
	}
	r.same(got, want)
}

// same compares two lists of results in any order.
func (r *rescaleRig) same(got, want []string) {
	r.Helper()
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) || len(want) == 0 {
		r.Errorf("%d results, want %d and at least one:\n%q\n%q", len(got), len(want), got, want)
	}
}

func (r *rescaleRig) tryRescale(partitions int32) (*admin.RescaleReport, error) {
	return admin.Rescale(r.Context(), r.plan, r.config, admin.RescaleOptions{Partitions: partitions})
}

func (r *rescaleRig) rescale(partitions int32) *admin.RescaleReport {
	r.Helper()
	report, err := r.tryRescale(partitions)
	r.must(err)
	return report
}

// rescaleWith is a rescale with a failpoint, whose transactions have only a few records.
func (r *rescaleRig) rescaleWith(failpoint func() error) error {
	app := offline.App{
		ID: r.config.AppID, Client: r.client, AtLeastOnce: r.config.Guarantee == stream.AtLeastOnce,
		Writer: offline.WriterConfig{Failpoint: failpoint, TransactionBytes: 3000},
	}
	_, _, err := rescale.Run(r.Context(), rescale.Config{
		App: app, Plan: plan.Open(r.plan), Partitions: after, Now: func() time.Time { return time.Now().Add(r.later) },
	})
	return err
}

var errInterrupted = errors.New("interrupted by the test")

// interrupt runs a rescale up to its nth failpoint, and reports whether that failpoint was reached.
func (r *rescaleRig) interrupt(n int) bool {
	r.Helper()
	err := r.rescaleWith(func() error {
		n--
		if n == 0 {
			return errInterrupted
		}
		return nil
	})
	if !errors.Is(err, errInterrupted) {
		r.must(err)
	}
	return err != nil
}

// interruptEverywhere rescales the app with an interruption at each failpoint of each step.
func (r *rescaleRig) interruptEverywhere() {
	r.Helper()
	type savedStep struct{ Done int }
	interruptions := 0
	last := savedStep{}
	for n := 1; r.interrupt(n); n++ {
		interruptions++
		h, err := plantopic.ReadHistory(r.Context(), r.client, r.config.AppID)
		r.must(err)
		var now savedStep
		r.must(h.Unfinished.DecodeDetail(&now))
		if now != last {
			last, n = now, 0
		}
		if n > 100 {
			r.Fatalf("the rescale does not get beyond %+v", last)
		}
	}
	r.Logf("%d interruptions in %d steps", interruptions, last.Done)
}
