package tracing_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/tracing"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

var (
	orders = topology.NewTopic("orders", serde.String, serde.String)
	totals = topology.NewTopic("totals", serde.String, serde.Int64)
)

// rig runs an app whose spans the SDK records.
type rig struct {
	*testing.T
	spans    *tracetest.SpanRecorder
	provider *sdk.TracerProvider
	config   stream.Config
	app      *stream.App
}

func newRig(t *testing.T, top *topology.Topology) *rig {
	t.Parallel()
	r := &rig{T: t, spans: tracetest.NewSpanRecorder()}
	r.provider = sdk.NewTracerProvider(sdk.WithSpanProcessor(r.spans))
	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("group.initial.rebalance.delay.ms", "0"))
	r.config = stream.Config{AppID: "shop", Bootstrap: []string{b.Addr()}, Tracer: tracing.New(r.provider)}
	c, err := client.New(client.Config{Bootstrap: r.config.Bootstrap})
	r.must(err)
	defer c.Close()
	for _, name := range []string{"orders", "totals"} {
		r.must(c.CreateTopics(t.Context(), client.NewTopic{Name: name, Partitions: 1, Replication: -1}))
	}
	built, err := top.Build()
	r.must(err)
	r.app, err = stream.New(built, r.config)
	r.must(err)
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) run() {
	ended := make(chan error)
	go func() { ended <- r.app.Run(r.Context()) }()
	r.Cleanup(func() { r.must(<-ended) })
}

// request writes an order within a new trace.
func (r *rig) request(key, value string) trace.TraceID {
	ctx, span := r.provider.Tracer("test").Start(r.Context(), "request")
	defer span.End()
	r.must(r.app.Writer(orders).Write(ctx, key, value))
	return span.SpanContext().TraceID()
}

// awaitPath waits for spans of a trace of which each is the parent of the next, and returns them.
func (r *rig) awaitPath(id trace.TraceID, names ...string) (path []sdk.ReadOnlySpan) {
	r.Helper()
	await.True(r, "the trace has the spans "+strings.Join(names, ", "), func() bool {
		all := r.spans.Ended()
		parent := trace.SpanID{}
		path = nil
		for _, name := range names {
			i := slices.IndexFunc(all, func(s sdk.ReadOnlySpan) bool {
				return s.SpanContext().TraceID() == id && s.Parent().SpanID() == parent && s.Name() == name
			})
			if i < 0 {
				return false
			}
			path, parent = append(path, all[i]), all[i].SpanContext().SpanID()
		}
		return true
	})
	return path
}

// awaitTotals returns the header traceparent of the first result of each of n keys.
func (r *rig) awaitTotals(n int) map[string]string {
	ctx, cancel := context.WithTimeout(r.Context(), await.Timeout)
	defer cancel()
	parents := map[string]string{}
	for result, err := range stream.Read(ctx, r.config, totals) {
		r.must(err)
		parents[result.Key] = string(result.Header("traceparent"))
		if len(parents) == n {
			break
		}
	}
	return parents
}

func parentOf(s trace.SpanContext) string {
	return fmt.Sprintf("00-%s-%s-%s", s.TraceID(), s.SpanID(), s.TraceFlags())
}

func length(_ context.Context, r *topology.Record[string, string]) (int64, error) {
	return int64(len(r.Value)), nil
}

func TestFromAWriterThroughACallAndATableToASink(t *testing.T) {
	var target sinktest.Target[string, int64]
	inCall := make(chan trace.SpanContext, 100)
	top := topology.New()
	checked := top.From(orders).MapValuesAsync("check", func(ctx context.Context, r *topology.Record[string, string]) (string, error) {
		inCall <- trace.SpanContextFromContext(ctx)
		return r.Value, nil
	})
	counts := checked.GroupBy("by-item", strings.ToUpper).Count("counts")
	counts.To(totals)
	counts.ToSink("rows", &target)
	r := newRig(t, top)
	r.run()
	id := r.request("ann", "tea")

	call := r.awaitPath(id, "request", "send orders", "process orders", "call check")[3]
	if got := <-inCall; got.SpanID() != call.SpanContext().SpanID() {
		t.Errorf("the function has the span %v in its context, want %v", got.SpanID(), call.SpanContext().SpanID())
	}
	path := r.awaitPath(id, "request", "send orders", "process orders", "process shop-by-item-repartition", "write rows")
	if got, want := r.awaitTotals(1)["TEA"], parentOf(path[3].SpanContext()); got != want {
		t.Errorf("the result has the traceparent %q, want %q", got, want)
	}
	for _, c := range []struct {
		span sdk.ReadOnlySpan
		kind trace.SpanKind
		want string
	}{
		{path[1], trace.SpanKindProducer, "messaging.destination.name=orders,messaging.operation.name=send,messaging.operation.type=send,messaging.system=kafka"},
		{path[2], trace.SpanKindConsumer, "leat.app=shop,leat.operator=orders,messaging.consumer.group.name=shop,messaging.destination.name=orders," +
			"messaging.destination.partition.id=0,messaging.kafka.offset=0,messaging.operation.name=process,messaging.operation.type=process,messaging.system=kafka"},
	} {
		set := attribute.NewSet(c.span.Attributes()...)
		if got := set.Encoded(attribute.DefaultEncoder()); got != c.want || c.span.SpanKind() != c.kind {
			t.Errorf("%s is a %v with\n%s, want a %v with\n%s", c.span.Name(), c.span.SpanKind(), got, c.kind, c.want)
		}
	}
}

func TestAnUpdateForSeveralTracesLinksThem(t *testing.T) {
	var target sinktest.Target[string, int64]
	top := topology.New()
	top.From(orders).GroupByKey().Count("counts").ToSink("rows", &target)
	r := newRig(t, top)
	var ids []trace.TraceID
	for range 10 {
		ids = append(ids, r.request("ann", "tea"))
	}
	other := r.request("bob", "tea")
	r.run() // only now, so that flushes have several of them

	r.awaitPath(other, "request", "send orders", "process orders", "write rows")
	all := r.spans.Ended()
	i := slices.IndexFunc(all, func(s sdk.ReadOnlySpan) bool { return s.Name() == "update counts" })
	if i < 0 {
		t.Fatal("no update has a span")
	}
	own := slices.Index(ids, all[i].SpanContext().TraceID())
	links := all[i].Links()
	r.awaitPath(ids[own], "request", "send orders", "process orders", "update counts", "write rows")
	if len(links) == 0 || links[len(links)-1].SpanContext.TraceID() != ids[own-1] {
		t.Errorf("the update has the links %v, want one to the order before its own", links)
	}
}

func TestRecordsThatWaitKeepTheirTrace(t *testing.T) {
	top := topology.New()
	top.From(orders).MapValuesAsync("length", length).GroupByKey().Count("counts").To(totals)
	r := newRig(t, top)
	ann, bob := r.request("ann", "tea"), r.request("bob", "tea")
	r.must(r.app.Writer(orders).Write(t.Context(), "cyd", "tea"))
	r.run()
	parents := r.awaitTotals(3)
	if !strings.Contains(parents["ann"], ann.String()) || !strings.Contains(parents["bob"], bob.String()) || parents["cyd"] != "" {
		t.Errorf("the results have the traces %v, want %v for ann, %v for bob, and none for cyd", parents, ann, bob)
	}
}

func TestAClosedWindowBelongsToNoTrace(t *testing.T) {
	top := topology.New()
	top.From(orders).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(0)).Count("counts", topology.OnWindowClose()).Stream().
		Map(func(k topology.WindowedKey[string], n int64) (string, int64) { return k.Key, n }).To(totals)
	r := newRig(t, top)
	ctx, span := r.provider.Tracer("test").Start(t.Context(), "request")
	defer span.End()
	for _, age := range []time.Duration{time.Hour, 0} { // the second order closes the window of the first
		r.must(r.app.Writer(orders).WriteRecords(ctx, &topology.Record[string, string]{Key: "ann", Time: time.Now().Add(-age)}))
	}
	r.run()
	if parent := r.awaitTotals(1)["ann"]; parent != "" {
		t.Errorf("the result has the traceparent %q", parent)
	}
}

func TestRecordsWithoutASampledTraceHaveNoSpans(t *testing.T) {
	top := topology.New()
	top.From(orders).MapValuesAsync("length", length).To(totals)
	r := newRig(t, top)
	r.run()
	headers := map[string]string{
		"none":      "",
		"unsampled": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00",
		"invalid":   strings.Repeat("1", 55),
		"short":     "00-1",
	}
	for key, parent := range headers {
		order := &topology.Record[string, string]{Key: key}
		if parent != "" {
			order.Headers = []topology.Header{{Key: "traceparent", Value: []byte(parent)}}
		}
		r.must(r.app.Writer(orders).WriteRecords(t.Context(), order))
	}
	for key, parent := range r.awaitTotals(len(headers)) {
		if parent != headers[key] {
			t.Errorf("%s has the traceparent %q, want %q", key, parent, headers[key])
		}
	}
	for _, s := range r.spans.Started() {
		t.Errorf("there is a span %s", s.Name())
	}
}

func TestFailuresAreInTheirSpans(t *testing.T) {
	top := topology.New(topology.OnError(topology.Skip()))
	top.From(orders).MapValuesRecord(func(r *topology.Record[string, string]) (string, error) {
		if r.Value == "bad" {
			return "", errors.New("not on the menu")
		}
		return r.Value, nil
	}).MapValuesAsync("pay", func(context.Context, *topology.Record[string, string]) (int64, error) {
		return 0, errors.New("the card was declined")
	}).To(totals)
	r := newRig(t, top)
	r.run()
	bad, good := r.request("ann", "bad"), r.request("bob", "tea")
	if s := r.awaitPath(bad, "request", "send orders", "process orders")[2].Status(); s.Code != codes.Error || !strings.Contains(s.Description, "not on the menu") {
		t.Errorf("the span of a skipped record has the status %v", s)
	}
	path := r.awaitPath(good, "request", "send orders", "process orders", "call pay")
	if s := path[3].Status(); s.Code != codes.Error || !strings.Contains(s.Description, "declined") || path[2].Status().Code != codes.Unset {
		t.Errorf("the failed call has the status %v, and its record %v", s, path[2].Status())
	}
}

func TestARecordThatCannotBeDecodedHasASpan(t *testing.T) {
	top := topology.New(topology.OnError(topology.Skip()))
	top.From(topology.NewTopic("orders", serde.String, serde.Int64)).To(totals)
	r := newRig(t, top)
	r.run()
	if s := r.awaitPath(r.request("ann", "tea"), "request", "send orders", "process orders")[2].Status(); s.Code != codes.Error {
		t.Errorf("the span has the status %v", s)
	}
}

func TestARequestKeepsItsBaggageAndItsPanic(t *testing.T) {
	otel.SetTextMapPropagator(propagation.Baggage{})
	defer otel.SetTextMapPropagator(propagation.NewCompositeTextMapPropagator())
	spans := tracetest.NewSpanRecorder()
	pages := http.NewServeMux()
	pages.HandleFunc("GET /orders/{key}", func(_ http.ResponseWriter, r *http.Request) {
		panic(baggage.FromContext(r.Context()).Member("tenant").Value())
	})
	defer func() {
		if tenant := recover(); tenant != "7" {
			t.Errorf("the handler has found the tenant %q", tenant)
		}
		if s := spans.Ended()[0]; s.Name() != "GET /orders/{key}" || s.Status().Code != codes.Error {
			t.Errorf("the span %q has the status %v", s.Name(), s.Status())
		}
	}()
	request := httptest.NewRequest(http.MethodGet, "/orders/1", nil)
	request.Header.Set("Baggage", "tenant=7")
	tracing.New(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))).Handler(pages).ServeHTTP(httptest.NewRecorder(), request)
}

// unreachable is a sink's target whose error has a secret in its URL.
type unreachable struct{}

func (unreachable) call() error {
	_, err := http.Get("localhost:1/hooks/t0ken?key=t0ken")
	return err
}

func (unreachable) Position(context.Context, sink.Partition) (int64, error) {
	return 0, sink.ErrNoPosition
}
func (u unreachable) Write(context.Context, sink.Batch[string, string]) error { return u.call() }

func TestSpansKeepURLsSecret(t *testing.T) {
	type record = topology.Record[string, string]
	var hook unreachable
	skip := topology.OnError(topology.Skip())
	top := topology.New()
	records := top.From(orders)
	records.PeekRecord(func(*record) error { return hook.call() }, skip)
	records.MapValuesAsync("pay", func(context.Context, *record) (int64, error) { return 0, hook.call() }, skip).To(totals)
	records.ToSink("hook", hook)
	r := newRig(t, top)
	r.run()
	id := r.request("ann", "tea")
	for _, last := range [][]string{nil, {"call pay"}, {"write hook"}} {
		path := r.awaitPath(id, append([]string{"request", "send orders", "process orders"}, last...)...)
		span := path[len(path)-1]
		text := fmt.Sprint(span.Status(), span.Attributes(), span.Events())
		if strings.Contains(text, "t0ken") || !strings.Contains(text, "unsupported protocol scheme") {
			t.Errorf("the span %q has %s", span.Name(), text)
		}
	}
}
