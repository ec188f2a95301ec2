// Package tracing connects an app to OpenTelemetry. A trace then continues from a request through writers, operators, entities, calls
// and sinks, also across processes and apps:
//
//	program.Main("shop", t, program.Trace(tracing.New(provider)))
//
// Without package program, set stream.Config.Tracer.
//
// An app continues traces and begins none: a record without a header traceparent has no spans, and neither has one whose trace is
// not sampled. Spans follow the semantic conventions for messaging. They name topics, offsets, operators and types, and have no attributes
// with the keys or values of records. See docs/guides/tracing.md.
package tracing

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.44.0" // later ones rename attributes that the tools for Kafka know
	"go.opentelemetry.io/otel/trace"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/report"
)

// Tracer records the steps of an app as spans of OpenTelemetry. It is safe for concurrent use.
type Tracer struct {
	provider trace.TracerProvider
	sealedTracer
}

// sealedTracer gives the embedded field an unexported name.
type sealedTracer = plan.SealedTracer

// New returns a tracer whose spans go to a provider, or to the global provider if that is nil.
//
// Spans begin and end on the goroutines that process records. So give the provider a batching processor, and not one that exports
// each span when it ends.
func New(provider trace.TracerProvider) *Tracer {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	tracer := provider.Tracer("github.com/leatlog/leat/stream/tracing", trace.WithSchemaURL(semconv.SchemaURL))
	return &Tracer{provider, plan.SealTracer(recorder{tracer})}
}

// w3c is the only format in records, because entities and other apps must find it there, whatever the global propagator is.
var w3c propagation.TraceContext

// recorder turns an app's steps into OpenTelemetry spans.
type recorder struct{ tracer trace.Tracer }

// Start implements [plan.Tracer].
func (r recorder) Start(ctx context.Context, step plan.Step) (_ context.Context, _ report.TraceContext, end func(error)) {
	ctx = w3c.Extract(ctx, (*carrier)(&step.Parent))
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx, report.TraceContext{}, func(error) {}
	}
	name, kind, attributes := describe(&step)
	var links []trace.Link
	for i := range step.Links {
		links = append(links, trace.LinkFromContext(w3c.Extract(context.Background(), (*carrier)(&step.Links[i]))))
	}
	ctx, span := r.tracer.Start(ctx, name, trace.WithSpanKind(kind), trace.WithAttributes(attributes...), trace.WithLinks(links...))
	var own carrier
	w3c.Inject(ctx, &own)
	return ctx, report.TraceContext(own), func(err error) {
		if err != nil {
			span.SetAttributes(semconv.ErrorType(err))
			span.SetStatus(codes.Error, err.Error())
		}
		span.End()
	}
}

// describe returns the name, the kind and the attributes of the span of a step.
func describe(s *plan.Step) (name string, kind trace.SpanKind, attributes []attribute.KeyValue) {
	for _, a := range [...]attribute.KeyValue{attribute.String("leat.app", s.App), attribute.String("leat.operator", s.Operator), attribute.String("leat.type", s.Type)} {
		if a.Value.AsString() != "" {
			attributes = append(attributes, a)
		}
	}
	messaging := func(operation string, operationType attribute.KeyValue) {
		attributes = append(attributes, semconv.MessagingSystemKafka, semconv.MessagingOperationName(operation), operationType,
			semconv.MessagingDestinationName(s.Topic))
		if s.Records > 1 {
			attributes = append(attributes, semconv.MessagingBatchMessageCount(s.Records))
		}
		if s.Kind != plan.SendStep {
			attributes = append(attributes, semconv.MessagingConsumerGroupName(s.App),
				semconv.MessagingDestinationPartitionID(strconv.Itoa(int(s.Partition))), semconv.MessagingKafkaOffset(int(s.Offset)))
		}
	}
	subject := strings.TrimSpace(s.Operator + " " + s.Type)
	switch s.Kind {
	case plan.SendStep:
		messaging("send", semconv.MessagingOperationTypeSend)
		return "send " + s.Topic, trace.SpanKindProducer, attributes
	case plan.ProcessStep:
		messaging("process", semconv.MessagingOperationTypeProcess)
		return "process " + s.Topic, trace.SpanKindConsumer, attributes
	case plan.WriteStep:
		messaging("write", semconv.MessagingOperationTypeProcess)
		return "write " + subject, trace.SpanKindConsumer, attributes
	case plan.CallStep:
		return "call " + subject, trace.SpanKindClient, attributes
	case plan.DecideStep:
		return "decide " + subject, trace.SpanKindInternal, attributes
	}
	return "update " + subject, trace.SpanKindInternal, attributes
}

// Handler returns a handler that serves each request in a span, which continues the trace in the header traceparent or begins one.
// program.Trace uses it for the pages of a program. The name of the span is the pattern of the [http.ServeMux] in next.
//
// It also reads the headers that the global propagator knows, such as baggage. These reach the context of the request, but not records.
func (t *Tracer) Handler(next http.Handler) http.Handler {
	notingPanics := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		returned := false
		defer func() {
			span := trace.SpanFromContext(r.Context())
			if !returned { // otelhttp describes only requests whose handlers return
				span.SetStatus(codes.Error, "the handler has panicked")
				if path := strings.IndexByte(r.Pattern, '/'); path >= 0 {
					span.SetName(r.Method + " " + r.Pattern[path:])
				}
			}
		}()
		next.ServeHTTP(w, r)
		returned = true
	})
	formats := propagation.NewCompositeTextMapPropagator(otel.GetTextMapPropagator(), w3c)
	return otelhttp.NewHandler(notingPanics, "", otelhttp.WithTracerProvider(t.provider), otelhttp.WithPropagators(formats))
}

// Flush exports the spans that have ended. It does nothing unless the provider has a method ForceFlush, as that of the SDK has.
func (t *Tracer) Flush(ctx context.Context) error {
	// Until a global provider is set, OpenTelemetry gives out a stand-in, which passes spans on but cannot flush.
	for _, provider := range []trace.TracerProvider{t.provider, otel.GetTracerProvider()} {
		if p, ok := provider.(interface{ ForceFlush(context.Context) error }); ok {
			return p.ForceFlush(ctx)
		}
	}
	return nil
}

// carrier implements propagation.TextMapCarrier.
type carrier report.TraceContext

func (c *carrier) Keys() []string { return w3c.Fields() }

func (c *carrier) Get(key string) string {
	if key == "traceparent" {
		return c.Parent
	}
	return c.State
}

func (c *carrier) Set(key, value string) {
	if key == "traceparent" {
		c.Parent = value
	} else {
		c.State = value
	}
}
