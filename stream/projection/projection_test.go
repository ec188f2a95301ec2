package projection_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/projection"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Each payment has 100 cents, so the result shows which version has answered.
var counting, summing = projection.Table(1, countPayments), projection.Table(2, sumPayments)

// world is a cluster with a topic of payments.
type world struct {
	t      *testing.T
	ctx    context.Context
	config stream.Config
	writer *stream.Writer[string, Payment]
	paid   int64

	mu  sync.Mutex
	log bytes.Buffer
}

func newWorld(t *testing.T) *world {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*await.Timeout)
	t.Cleanup(cancel)
	w := &world{t: t, ctx: ctx}
	w.config = stream.Config{Bootstrap: []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}, Workers: 1, Logger: zerolog.New(w).Level(zerolog.InfoLevel)}
	c, err := client.New(client.Config{Bootstrap: w.config.Bootstrap})
	must(t, err)
	defer c.Close()
	must(t, c.CreateTopics(ctx, client.NewTopic{Name: payments.Name, Partitions: 1, Replication: -1}))
	w.writer, err = stream.NewWriter(w.config, payments)
	must(t, err)
	t.Cleanup(func() {
		w.writer.Close()
		if t.Failed() {
			t.Log(w.log.String())
		}
	})
	return w
}

func (w *world) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(line)
}

func (w *world) awaitLog(text string) {
	w.t.Helper()
	await.True(w.t, "the log says "+text, func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return strings.Contains(w.log.String(), text)
	})
}

// run runs a projection as one process, until stop is called or the test ends.
func (w *world) run[K, V any](versions ...projection.Version[K, V]) (p *projection.Projection[K, V], stop func()) {
	p = projection.New("cities", versions...)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := p.Run(ctx, w.config); err != nil {
			w.t.Error(err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	w.t.Cleanup(stop)
	return p, stop
}

func (w *world) pay() stream.Position {
	must(w.t, w.writer.Write(w.ctx, "ada", Payment{"Oslo", 100}))
	w.paid++
	return stream.Position{Topic: payments.Name, Offset: w.paid}
}

// version pays, and returns the version whose result a query then gets.
func (w *world) version(p *projection.Projection[string, int64]) int {
	w.t.Helper()
	n, _, err := p.Get(w.ctx, "Oslo", stream.After(w.pay()))
	if err != nil || (n != w.paid && n != 100*w.paid) {
		w.t.Fatalf("after %d payments: got %d, %v", w.paid, n, err)
	}
	if n == w.paid {
		return 1
	}
	return 2
}

func TestRollingDeploy(t *testing.T) {
	w := newWorld(t)
	w.pay()
	old, stopOld := w.run(counting)
	if w.version(old) != 1 {
		t.Fatal("version 1 does not answer")
	}
	first, stopFirst := w.run(counting, summing.OnTakeover(func(context.Context) error { return errors.New("not here") }))
	w.awaitLog("it runs in 1 of the 2 processes")
	if w.version(first) != 1 || w.version(old) != 1 {
		t.Fatal("version 2 has taken over while a process lacks it")
	}
	stopOld()
	w.awaitLog("the function of OnTakeover: not here")
	if w.version(first) != 1 {
		t.Fatal("version 2 has taken over although its function has failed")
	}

	second, stopSecond := w.run(counting, summing)
	both := []*projection.Projection[string, int64]{first, second}
	for i, taken := 0, 0; taken < 4; i++ {
		if v := w.version(both[i%2]); v == 2 {
			taken++
		} else if taken > 0 {
			t.Fatal("version 1 has answered after version 2")
		}
	}
	w.awaitLog("leat app reset cities-v1")
	stopFirst()
	stopSecond()
	if _, _, err := first.Get(w.ctx, "Oslo"); !errors.Is(err, projection.ErrUnavailable) {
		t.Errorf("after the end: got %v", err)
	}

	rolledBack, _ := w.run(counting)
	if _, _, err := rolledBack.Get(w.ctx, "Oslo"); !errors.Is(err, projection.ErrUnavailable) || rolledBack.Current() != 2 {
		t.Errorf("the old program: got %v", err)
	}
	restarted, _ := w.run(counting.Configure(func(*stream.Config) { t.Error("version 1 starts again") }), summing)
	var rows []string
	for e, err := range restarted.All(w.ctx, stream.After(w.pay())) {
		must(t, err)
		rows = append(rows, fmt.Sprint(e.Key, " ", e.Value))
	}
	if want := fmt.Sprint("Oslo ", 100*w.paid); strings.Join(rows, ",") != want {
		t.Errorf("got %q, want %s", rows, want)
	}
}

func TestOldVersionOutlivesAFailedOne(t *testing.T) {
	w := newWorld(t)
	old, stop := w.run(counting)
	w.version(old)
	stop()
	broken := projection.Table(2, func(t *topology.Topology) *topology.Table[string, int64] {
		return t.From(payments).GroupBy("by-city", func(Payment) string { panic("a bug") }).Count("payments")
	}).Configure(func(c *stream.Config) { c.RestartTask = stream.RestartFor(0) })
	p, _ := w.run(counting, broken)
	w.awaitLog("version 1 continues to answer")
	if w.version(p) != 1 {
		t.Error("version 1 does not answer")
	}
	if err := projection.New("alone", broken).Run(w.ctx, w.config); err == nil || !strings.Contains(err.Error(), "a bug") {
		t.Errorf("without an old version: got %v", err)
	}
	if err := projection.New("unordered", summing, counting).Run(w.ctx, w.config); err == nil {
		t.Error("versions in the wrong order are accepted")
	}
}

func TestVersionsCannotShareAnOutput(t *testing.T) {
	w := newWorld(t)
	c, err := client.New(client.Config{Bootstrap: w.config.Bootstrap})
	must(t, err)
	defer c.Close()
	writing := func(number int, topic string) projection.Version[string, int64] {
		if err := c.CreateTopics(w.ctx, client.NewTopic{Name: topic, Partitions: 1, Replication: -1}); !errors.Is(err, client.ErrTopicExists) {
			must(t, err)
		}
		return projection.Table(number, func(t *topology.Topology) *topology.Table[string, int64] {
			counts := countPayments(t)
			counts.To(topology.NewTopic(topic, serde.String, serde.Int64))
			return counts
		})
	}
	old, stop := w.run(writing(1, "counts"))
	w.version(old)
	stop()

	err = projection.New("cities", writing(1, "counts"), writing(2, "counts")).Run(w.ctx, w.config)
	if err == nil || !strings.Contains(err.Error(), "a topic of its own") {
		t.Fatalf("two versions with one output: got %v", err)
	}
	p, _ := w.run(writing(1, "counts"), writing(2, "counts-v2"))
	await.True(t, "version 2 has taken over", func() bool { return p.Current() == 2 })
}

func TestSinkTakesOverWithAllRows(t *testing.T) {
	w := newWorld(t)
	w.pay()
	var target sinktest.Target[string, Payment]
	var rowsAtTakeover atomic.Int64
	p, _ := w.run(projection.Sink(1, func(t *topology.Topology) { t.From(payments).ToSink("rows", &target) }).OnTakeover(func(context.Context) error {
		rowsAtTakeover.Store(int64(len(target.Records())))
		return nil
	}))
	must(t, p.Await(w.ctx))
	must(t, p.Await(w.ctx, w.pay()))
	if len(target.Records()) != 2 || rowsAtTakeover.Load() != 1 {
		t.Errorf("the target has %d rows, and had %d at the takeover", len(target.Records()), rowsAtTakeover.Load())
	}
	if _, _, err := p.Get(w.ctx, struct{}{}); err == nil {
		t.Error("a sink has answered a query")
	}
}

// runProgram runs a program with a broker of its own and fixed ports, until two pages show these texts.
func runProgram(t *testing.T, dir, result, metric string, versions ...projection.Version[string, int64]) {
	main := topology.New()
	cities := projection.New("cities", versions...)
	address := brokertest.FreeAddress(t)
	main.From(payments).GroupByKey().Count("per-customer")
	p := program.New("shop", main, program.Go(func(ctx context.Context, r *program.Running) error {
		r.Mux.Handle("GET /cities/{city}", showCity(cities))
		return errors.Join(r.App.Writer(payments).Write(ctx, "ada", Payment{"Oslo", 100}), cities.Run(ctx, r.Config))
	}))
	p.Args = []string{"--data-dir", dir, "--listen", "127.0.0.1:0", "--http", address, "--query-listen", brokertest.FreeAddress(t)}
	p.Stderr = t.Output()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- p.Run(ctx) }()
	defer func() { stop(); must(t, <-ended) }()
	for _, page := range [][2]string{{"/metrics", metric}, {"/cities/Oslo", result}} {
		await.True(t, fmt.Sprint(page), func() bool {
			resp, err := http.Get("http://" + address + page[0])
			if err != nil {
				return false
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			return resp.StatusCode == http.StatusOK && strings.Contains("\n"+string(body), "\n"+page[1]+"\n")
		})
	}
}

func TestInAProgram(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	runProgram(t, dir, "1", `leat_projection_version{projection="cities"} 1`, counting)
	runProgram(t, dir, "200", `leat_projection_version{projection="cities"} 2`, counting, summing)
	runProgram(t, dir, "300", `leat_projection_replaced{app="cities-v1",projection="cities"} 1`, summing)
	_, err := os.Stat(filepath.Join(dir, "state", "projections", "cities-v2"))
	must(t, err)
}

type (
	pay  struct{}
	paid struct{}
)

// The projection starts before the app of its entity. Later, the entity gets a version with which the rows of the projection are out of date.
func TestStatesOfAnEntityThatChanges(t *testing.T) {
	w := newWorld(t)
	for version := 1; version <= 2; version++ {
		purses := eventsource.New[int64]("purses", eventsource.Partitions(1), eventsource.Version(version)).
			Command(func(_ int64, d *eventsource.Decision, _ pay) error { return d.Record(paid{}) }).
			Event(func(n int64, _ paid) int64 { return n + int64(version) })
		var versions []projection.Version[string, int64]
		for number := 1; number <= version; number++ {
			versions = append(versions, projection.Table(number, func(t *topology.Topology) *topology.Table[string, int64] {
				return purses.States("all", t.From(purses.Events())).Stream().ToTable("shown")
			}))
		}
		p, stop := w.run(versions...)
		top := topology.New()
		eventsource.Add(top, purses)
		app := program.New("purses", top)
		app.Args = []string{"--bootstrap", w.config.Bootstrap[0], "--data-dir", t.TempDir(), "--create-topics"}
		app.Stdout = io.Discard
		app.Stderr = io.Discard
		ctx, cancel := context.WithCancel(w.ctx)
		ended := make(chan error, 1)
		go func() { ended <- app.Run(ctx) }()
		client := purses.Client(w.config, nil)
		await.True(t, "the projection has the payment", func() bool {
			_, _ = client.Send(w.ctx, "ada", pay{}, eventsource.ID("first")) // it fails until the topics exist
			n, _, _ := p.Get(w.ctx, "ada")
			return n == int64(version)
		})
		client.Close()
		stop()
		cancel()
		must(t, <-ended)
	}
}
