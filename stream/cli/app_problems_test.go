package cli

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The command, the health and the metrics report dead letters until they are dealt with, whatever happens to the processes.
func TestDeadLettersAreAProblemWhileTheyWait(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	l := newLeat(t)
	id := clitest.Name("shop")
	in := clitest.Name("in")
	dead := clitest.Name("dead")
	for _, topic := range []string{in, dead} {
		l.Run("", "topic", "create", topic, "--partitions", "2", "--replication-factor", "1")
	}
	top := topology.New(topology.OnError(topology.DeadLetter(dead)))
	top.From(topology.NewTopic(in, serde.String, serde.String)).PeekRecord(func(*topology.Record[string, string]) error {
		return errors.New("refused")
	}, topology.Named("check"))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	var app *stream.App
	var metrics *prometheus.Registry
	start := func() (stop func()) {
		metrics = prometheus.NewRegistry()
		if app, err = stream.New(p, stream.Config{AppID: id, Bootstrap: []string{l.Addr}, Metrics: metrics}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { t.Log("the app has ended:", app.Run(ctx)) })
		return func() { cancel(); running.Wait() }
	}
	expect := func(want string) {
		t.Helper()
		await.True(t, "the health has the problem "+want, func() bool {
			got := app.Health().Problems
			return (len(got) == 0 && want == "") || (len(got) == 1 && got[0].Title == want)
		})
		text := l.Run("", "app", "describe", id)
		series, err := testutil.GatherAndCount(metrics, "leat_stream_problem")
		if some := want != ""; err != nil || (series == 1) != some || !strings.Contains(text, want) ||
			strings.Contains(text, "check: refused") != some || strings.Contains(text, "leat app redrive") != some {
			t.Errorf("want %q, got %d series (%v) and\n%s", want, series, err, text)
		}
	}
	stop := start()
	l.Run("a\nb\nc\n", "produce", in)
	l.Run("not a dead letter\n", "produce", dead)
	expect("Topic " + dead + " has 3 waiting dead letters")
	stop()

	defer start()()
	expect("Topic " + dead + " has 3 waiting dead letters")
	l.Run("d\n", "produce", in)
	expect("Topic " + dead + " has 4 waiting dead letters")
	l.Run("", "app", "redrive", dead, "--discard")
	expect("")
}

// garbage is a compressor whose output cannot be decompressed.
type garbage struct{}

func (garbage) Compress(*bytes.Buffer, []byte, ...kgo.CompressFlag) ([]byte, kgo.CompressionCodecType) {
	return []byte("garbage"), kgo.CodecZstd
}

// The process has not joined its group, and the app has left nothing else in the cluster.
func TestAppThatWaitsAtAGlobalTableIsVisible(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	l := leatAt(t, brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("batch.validation.enable", "false")).Addr())
	for _, topic := range []string{"in", "rows"} {
		l.Run("", "topic", "create", topic, "--partitions", "1", "--replication-factor", "1")
	}
	producer, err := kgo.NewClient(kgo.SeedBrokers(l.Addr), kgo.WithCompressor(garbage{}))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "rows", Value: make([]byte, 100)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	top := topology.New()
	rows := top.Global(topology.NewTopic("rows", serde.String, serde.String))
	top.From(topology.NewTopic("in", serde.String, serde.String)).
		LeftJoinGlobal(rows, func(v string) string { return v }, func(v, _ string, _ bool) string { return v }).Peek(func(string) {})
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	app, err := stream.New(p, stream.Config{AppID: "shop", Bootstrap: []string{l.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { t.Log("the app has ended:", app.Run(ctx)) })
	defer running.Wait()
	defer cancel()
	await.True(t, "the list has the app", func() bool { return strings.Contains(l.Run("", "app", "list"), "failing") })
	if text := l.Run("", "app", "describe", "shop"); !strings.Contains(text, "leat app skip shop rows 0 0-0") {
		t.Errorf("the advice is missing in:\n%s", text)
	}
	l.Run("", "app", "skip", "shop", "rows", "0", "0-0")
	await.True(t, "the app runs", func() bool { return strings.Contains(l.Run("", "app", "list"), "running") })
}

func TestDescribePrintsTheStackOfAHungFunction(t *testing.T) {
	app := &appJSON{}
	app.Problems = []report.Problem{{Stack: "main.enrich()\n\tmain.go:7\n"}}
	var out strings.Builder
	printApp(&out, app)
	if !strings.Contains(out.String(), "  stack:\n    main.enrich()\n      main.go:7\n") {
		t.Errorf("got\n%s", &out)
	}
}
