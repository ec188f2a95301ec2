package run

import (
	"context"
	"errors"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/report"
)

// This file continues traces through the operators of a task.
//
// A record of a sampled trace gets one span for its way through the task, and headers that name this span. Most operators pass headers
// on. Aggregations and other makers of new records do not, so the task also knows the span as its current trace. A record that leaves
// the task or begins to wait without a trace of its own gets that one. A table emits its updates later, and its cache remembers the trace
// until then.
//
// Without a tracer, all this costs a few comparisons with nil for each record.

// errPanicked ends the span of a record whose function has panicked. The task processes the record again, and that span gets the details.
var errPanicked = errors.New("a function has panicked")

// sendTraced calls send for the current record, in a span if it belongs to a sampled trace. headers are those that the operators get, and
// value points to its value.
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

// refuse applies the policy to the current record, which reaches no operator. It has a span all the same, so that its trace shows where
// it has ended.
func (s *source) refuse(f *failure) error {
	if s.I.Tracer == nil {
		return f.handle()
	}
	headers := s.I.record.Headers
	return s.sendTraced(&headers, nil, f.handle)
}

// Resume makes the trace of a record that has waited the current one. It returns the former one, which the caller must restore.
func (i *Instance) Resume(headers []plan.Header) (former *report.TraceContext) {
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

// Traced returns the headers for a record that leaves the task or begins to wait.
func (i *Instance) Traced(headers []plan.Header) []plan.Header {
	if i.Trace == nil {
		return headers
	}
	return plan.WithDefaultTrace(headers, *i.Trace)
}

// StartCall begins the span for an attempt of a call for a record. It can be used on any goroutine. The context also tells the
// function about a trace that is not sampled, so that its HTTP client does not begin another one.
func (i *Instance) StartCall(ctx context.Context, operator string, headers []plan.Header) (_ context.Context, end func(error)) {
	if i.Tracer == nil {
		return ctx, func(error) {}
	}
	ctx, _, end = i.Tracer.Start(ctx, plan.Step{Kind: plan.CallStep, Parent: plan.TraceOf(headers), App: i.Ctx.App(), Operator: operator})
	return ctx, end
}
