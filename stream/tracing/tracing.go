// Package tracing connects an app to OpenTelemetry. A trace can then follow a request through writers, operators,
// entities, calls and sinks, even across processes and apps:
//
//	program.Main("shop", t, program.Trace(tracing.New(provider)))
//
// If you don't use package program, set stream.Config.Tracer.
//
// An app only continues existing traces, so a record produces spans only if it carries a sampled traceparent. Spans
// follow the semantic conventions for messaging. Their attributes include topics, offsets, operators and types, but
// never record keys or values. See docs/guides/tracing.md.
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
	semconv "go.opentelemetry.io/otel/semconv/v1.44.0" // later versions rename attributes that Kafka tools rely on
	"go.opentelemetry.io/otel/trace"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/report"
)

// Tracer records an app's processing steps as OpenTelemetry spans. It is safe for concurrent use.
type Tracer struct {
	provider trace.TracerProvider
	sealedTracer
}

// sealedTracer gives the embedded field an unexported name.
type sealedTracer = plan.SealedTracer

// New returns a tracer that sends spans to provider. If provider is nil, it uses the global provider.
//
// Spans start and end on the goroutines that process records, so configure the provider with a batching span
// processor rather than a synchronous one.
func New(provider trace.TracerProvider) *Tracer {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	tracer := provider.Tracer("github.com/leatlog/leat/stream/tracing", trace.WithSchemaURL(semconv.SchemaURL))
	return &Tracer{provider, plan.SealTracer(recorder{tracer})}
}

// Records always use the W3C Trace Context format, regardless of the global propagator, because entities and other
// apps expect it.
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

// describe returns the span name, kind and attributes for a step.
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

// Handler wraps next so that each request is served in a span. The span continues the trace in the traceparent
// header, or starts a new trace, and is named after the matching [http.ServeMux] pattern. program.Trace applies
// Handler to the program's HTTP routes.
//
// Headers that the global propagator supports, such as baggage, are added to the request's context, but aren't
// propagated to records.
func (t *Tracer) Handler(next http.Handler) http.Handler {
	notingPanics := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		returned := false
		defer func() {
			span := trace.SpanFromContext(r.Context())
			if !returned { // the handler panicked, so otelhttp won't set the span's status or route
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

// Flush exports all finished spans. It does nothing unless the provider has a ForceFlush method, as the SDK's
// provider does.
func (t *Tracer) Flush(ctx context.Context) error {
	// If New was called before the global provider was set, t.provider is a stand-in that forwards spans but can't flush.
	// So try the current global provider too.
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
