package eventsource

import (
	"context"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/report"
)

// Within and between entities, a trace travels in the metadata, which reaches events, timeouts and calls anyway. Each step replaces the
// trace context there by its own span.

// Trace returns the span in which the event was decided, from its [Metadata], or the zero value. An app with a tracer continues it when it
// reads the event.
func (e Event) Trace() report.TraceContext { return e.Metadata.trace() }

// Trace implements [plan.TraceCarrier]. The command of a caller has its latest span in its headers instead, where the writer puts it.
func (m message) Trace() report.TraceContext {
	if m.Entity == "" {
		return report.TraceContext{}
	}
	return m.Metadata.trace()
}

func (m Metadata) trace() report.TraceContext {
	return report.TraceContext{Parent: m[plan.HeaderTraceParent], State: m[plan.HeaderTraceState]}
}

// withTrace returns a copy with another trace context. It returns m if there is none, or if it does not fit: tracing must not make a
// message invalid.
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

// startSpan begins the span of a step for a message, if that belongs to a trace. It returns the metadata for what the step causes. It
// can be used on any goroutine.
func (a *agent) startSpan(ctx context.Context, kind plan.StepKind, m *message) (_ context.Context, _ Metadata, end func(error)) {
	if a.tracer == nil {
		return ctx, m.Metadata, func(error) {}
	}
	step := plan.Step{Kind: kind, Parent: m.Metadata.trace(), App: a.ctx.App(), Operator: a.def.name}
	if a.def.handlers[m.route()] != nil || kind == plan.CallStep { // a caller can send any text as a type
		step.Type = m.Type
	}
	ctx, trace, end := a.tracer.Start(ctx, step)
	return ctx, m.Metadata.withTrace(trace), end
}
