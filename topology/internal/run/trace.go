package run

import (
	"context"
	"errors"

	"github.com/leatlog/leat/internal/plan"
)

// This file propagates traces through a task's operators.
//
// A record in a sampled trace gets one span for its trip through the task, and its headers are updated to refer to
// that span. Most operators preserve headers. Operators that create new records, such as aggregations, don't, so the
// task also keeps the span as its current trace. A record that is written or queued without trace headers inherits
// the current trace. A table emits its updates later, so its cache remembers the trace until then.
//
// Without a tracer, all of this costs a few nil checks per record.

// errPanicked ends a record's span after a user function panics. The task then reprocesses the record, and the second
// span reports the details.
var errPanicked = errors.New("a function has panicked")

// sendTraced calls send, inside a span if the current record belongs to a sampled trace. headers and value point into
// the record that the operators will receive.
func (s *source) sendTraced(headers *[]plan.Header, value any, send func() error) (err error) {
	i := s.I
	parent, sampled := plan.SampledTraceOf(*headers)
	if carrier, ok := value.(plan.TraceCarrier); ok {
		if own := carrier.Trace(); own.Parent != "" {
			parent = own
			sampled = plan.IsSampled(own.Parent)
		}
	}
	if !sampled {
		return send()
	}
	_, trace, end := i.Tracer.Start(context.Background(), plan.Step{
		Kind: plan.ProcessStep, Parent: parent, App: i.Ctx.App(), Operator: s.Operator,
		Topic: i.Ctx.TopicName(s.index), Partition: i.Ctx.Task().Partition, Offset: i.record.Offset,
	})
	if trace.Parent == "" { // the header is not valid
		return send()
	}
	*headers = plan.WithTrace(*headers, trace)
	i.Trace = &trace
	i.dropped = nil
	failure := errPanicked
	defer func() {
		end(failure)
		i.Trace = nil
		i.dropped = nil
	}()
	err = send()
	failure = errors.Join(err, i.dropped)
	return err
}

// refuse applies the error policy to a record that fails before reaching any operator. The record still gets a span,
// so that its trace shows where it ended.
func (s *source) refuse(f *failure) error {
	if s.I.Tracer == nil {
		return f.handle()
	}
	headers := s.I.record.Headers
	return s.sendTraced(&headers, nil, f.handle)
}

// Resume makes a queued record's trace the current trace. It returns the previous trace, which the caller must
// restore.
func (i *Instance) Resume(headers []plan.Header) (former *plan.TraceContext) {
	if i.Tracer == nil {
		return nil
	}
	former = i.Trace
	i.Trace = nil
	if trace, sampled := plan.SampledTraceOf(headers); sampled {
		i.Trace = &trace
	}
	return former
}

// Traced adds the current trace to the headers of a record that is about to be written or queued, unless they already
// carry a trace.
func (i *Instance) Traced(headers []plan.Header) []plan.Header {
	if i.Trace == nil {
		return headers
	}
	return plan.WithDefaultTrace(headers, *i.Trace)
}

// StartCall starts a span for one attempt of a call. It is safe to use from any goroutine. The returned context
// carries the trace even if it isn't sampled, so that the user's HTTP client doesn't start a new one.
func (i *Instance) StartCall(ctx context.Context, operator string, headers []plan.Header) (_ context.Context, end func(error)) {
	if i.Tracer == nil {
		return ctx, func(error) {}
	}
	ctx, _, end = i.Tracer.Start(ctx, plan.Step{Kind: plan.CallStep, Parent: plan.TraceOf(headers), App: i.Ctx.App(), Operator: operator})
	return ctx, end
}
