package eventsource

import (
	"context"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/report"
)

// Entities propagate trace context in the metadata, which already reaches events, timeouts and calls. Each step
// updates the trace context to point to its own span.

// Trace returns the trace context in the event's [Metadata], or the zero value if there is none. It identifies the
// span of the decision that recorded the event. An app with a tracer continues this trace when it reads the event.
func (e Event) Trace() report.TraceContext { return e.Metadata.trace() }

// Trace implements [plan.TraceCarrier]. It returns the zero value for a client's command, whose latest span is in the
// record headers instead.
func (m message) Trace() report.TraceContext {
	if m.Entity == "" {
		return report.TraceContext{}
	}
	return m.Metadata.trace()
}

func (m Metadata) trace() report.TraceContext {
	return report.TraceContext{Parent: m[plan.HeaderTraceParent], State: m[plan.HeaderTraceState]}
}

// withTrace returns a copy of m with the given trace context. It returns m unchanged if trace is empty or would
// exceed the metadata limits, because tracing must never make a message invalid.
func (m Metadata) withTrace(trace report.TraceContext) Metadata {
	if trace.Parent == "" {
		return m
	}
	result := m.with(plan.HeaderTraceParent, trace.Parent)
	result[plan.HeaderTraceState] = trace.State
	if trace.State == "" {
		delete(result, plan.HeaderTraceState)
	}
	if result.check() != nil {
		return m
	}
	return result
}

// adoptTrace moves the trace context from the headers of a message to its metadata.
func (h *handling) adoptTrace(headers []plan.Header) {
	if m := h.message; h.tracer != nil && (m.Entity == "" || plan.IsSampled(m.Trace().Parent)) {
		m.Metadata = m.Metadata.withTrace(plan.TraceOf(headers))
	}
}

// startSpan starts a span for handling m, if m is part of a trace. It returns the metadata to attach to the resulting
// events and messages. It may be called from any goroutine.
func (a *agent) startSpan(ctx context.Context, kind plan.StepKind, m *message) (_ context.Context, _ Metadata, end func(error)) {
	if a.tracer == nil {
		return ctx, m.Metadata, func(error) {}
	}
	step := plan.Step{Kind: kind, Parent: m.Metadata.trace(), App: a.ctx.App(), Operator: a.def.name}
	if a.def.handlers[m.route()] != nil || kind == plan.CallStep { // keep arbitrary type names from callers out of spans
		step.Type = m.Type
	}
	ctx, trace, end := a.tracer.Start(ctx, step)
	return ctx, m.Metadata.withTrace(trace), end
}
