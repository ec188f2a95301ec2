package program_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/source"
)

// hook is a service that is down, and whose URL is its credential. It is a sink's target and a source.
type hook struct{ server string }

func (h hook) url() string { return h.server + "/hooks/t0ken?key=t0ken" }

// call fails with an error that has the URL only in its text.
func (h hook) call(caller string) error {
	_, err := http.Get(h.url())
	return fmt.Errorf("%s failed: %v", caller, err)
}

func (h hook) Position(context.Context, sink.Partition) (int64, error) { return 0, sink.ErrNoPosition }
func (h hook) Write(context.Context, sink.Batch[string, string]) error { return h.call("sink") }
func (h hook) Serdes() (serde.Serde[string], serde.Serde[string])      { return serde.String, serde.String }
func (h hook) Read(context.Context, []byte, source.Output[string, string]) error {
	return h.call("source")
}

func TestFailuresKeepTheirURLsSecret(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	type record = topology.Record[string, string]
	type Notify struct{}
	h := hook{"http://" + brokertest.FreeAddress(t)}
	in := topology.NewTopic("in", serde.String, serde.String)
	letters := topology.OnError(topology.DeadLetter("letters"))
	top := topology.New()
	records := top.From(in)
	records.PeekRecord(func(*record) error { return h.call("function") }, letters)
	records.PeekRecord(func(*record) error { panic(h.call("panic")) }, letters)
	records.MapValuesAsync("call", func(context.Context, *record) (string, error) { return "", h.call("async") }, letters).ToTable("results")
	records.ToSink("hook", h)
	top.FromSource("feed", h).ToTable("fed")
	orders := eventsource.New[int]("orders", eventsource.Partitions(1)).
		Command(func(_ int, d *eventsource.Decision, _ string) error { d.Call(Notify{}); return nil }).
		Call(eventsource.Post[Notify, struct{}](nil, h.url()), func(int, *eventsource.Decision, eventsource.Result[Notify, struct{}]) error { return nil })
	eventsource.Add(top, orders)

	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("group.initial.rebalance.delay.ms", "0"))
	config := stream.Config{Bootstrap: []string{b.Addr()}}
	p := startProbed(t, top, b.Addr(), program.Go(func(ctx context.Context, r *program.Running) error {
		client := orders.Client(r.Config, r.App)
		defer client.Close()
		if _, err := client.Send(ctx, "1", "order"); err != nil {
			return err
		}
		writer, err := stream.NewWriter(config, in)
		if err != nil {
			return err
		}
		defer writer.Close()
		return writer.WriteRecords(ctx, &record{Key: "private-key", Value: "v", Time: time.Now()})
	}))
	stored := func(topic string) (text string) {
		for r, err := range stream.Read(t.Context(), config, topology.NewTopic(topic, serde.String, serde.String), stream.UntilEnd()) {
			if err == nil {
				text += fmt.Sprintf("%s %s\n", r.Value, r.Headers)
			}
		}
		return text
	}
	await.True(t, "the program is ready", func() bool { return p.is("/readyz") })
	for _, caller := range []string{"function", "panic", "async", "sink", "source"} {
		await.True(t, "the failure in the "+caller+" names the server", func() bool {
			reported := strings.ReplaceAll(p.log.String(), `\"`, `"`) + stored("letters")
			return strings.Contains(reported, fmt.Sprintf("%s failed: Get %q", caller, h.server))
		})
	}
	await.True(t, "the entity stores its failure", func() bool { return strings.Contains(stored("orders-pending"), h.server) })

	places := map[string]string{"log": p.log.String(), "query port": p.details(), "letters": stored("letters"), "calls": stored("orders-pending")}
	_, places["metrics"] = p.get("/metrics")
	for place, text := range places {
		if strings.Contains(text, "t0ken") {
			t.Errorf("the secret is in the %s: %s", place, text)
		}
	}
	_, health := p.get("/health")
	if strings.Contains(health+places["metrics"], h.server) || strings.Contains(health, "private-key") || !strings.Contains(health, "see the app's log") {
		t.Errorf("the health is %s", health)
	}
	if !strings.Contains(places["query port"], h.server) {
		t.Errorf("the query port lacks the errors: %s", places["query port"])
	}
}

func TestPagesWithoutALoginShowNoRecords(t *testing.T) {
	t.Parallel()
	type record = topology.Record[string, string]
	h := hook{"http://" + brokertest.FreeAddress(t)}
	top := topology.New()
	var inputs []topology.Topic[string, string]
	from := func(name string) *topology.Stream[string, string] {
		inputs = append(inputs, topology.NewTopic(name, serde.String, serde.String))
		return top.From(inputs[len(inputs)-1])
	}
	from("delivered").ToSink("hook", h)
	from("poisoned").PeekRecord(func(r *record) error { return fmt.Errorf("poison in %s", r.Key) })
	from("blocked").PeekRecord(func(*record) error { <-t.Context().Done(); return nil })
	top.FromSource("feed", h).ToTable("fed")

	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("group.initial.rebalance.delay.ms", "0"))
	p := startProbed(t, top, b.Addr(), program.Configure(func(c *stream.Config) { sealed.Edit(c).Patience = time.Second }))
	await.True(t, "the program is ready", func() bool { return p.is("/readyz") })
	for i, awaited := range []string{"sink failed", "poison in private-key", `"stuck":true`} {
		writer, err := stream.NewWriter(stream.Config{Bootstrap: []string{b.Addr()}}, inputs[i])
		if err != nil {
			t.Fatal(err)
		}
		defer writer.Close()
		if err := writer.Write(t.Context(), "private-key", "private-value"); err != nil {
			t.Fatal(err)
		}
		await.True(t, "the query port shows "+awaited, func() bool {
			details := p.details()
			return strings.Contains(details, awaited) && strings.Contains(details, "source failed")
		})
		for _, path := range []string{"/health", "/readyz", "/livez", "/metrics"} {
			_, page := p.get(path)
			for _, private := range []string{"private-", "poison in", "failed: Get", h.server, "secrets_test.go"} {
				if strings.Contains(page, private) {
					t.Errorf("%s shows %q: %s", path, private, page)
				}
			}
		}
	}
}
