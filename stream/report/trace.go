package report

import "context"

// Tracer records the steps that an app takes for a trace. Package tracing has one for OpenTelemetry.
type Tracer interface {
	// Start begins a span, which end ends with the error of the step or nil. The span continues step.Parent, or if that is not
	// valid, the span in ctx. If there is neither, Start records nothing and returns the zero TraceContext.
	//
	// The returned context and trace context identify the new span. Start must not block, and is called concurrently.
	Start(ctx context.Context, step Step) (_ context.Context, _ TraceContext, end func(error))
}

// TraceContext identifies a span in the format of W3C Trace Context. The zero value stands for no span.
type TraceContext struct {
	// Parent and State are the values of the headers traceparent and tracestate.
	Parent, State string
}

// StepKind says what a [Step] does.
type StepKind uint8

// The kinds of steps.
const (
	// SendStep: a writer writes records to a topic.
	SendStep StepKind = iota + 1
	// ProcessStep: a record of a topic passes through the operators of a task.
	ProcessStep
	// UpdateStep: a table emits one update for the records of several traces.
	UpdateStep
	// DecideStep: an entity decides about a command or another message.
	DecideStep
	// CallStep: one attempt of a call of an entity or of an asynchronous operator.
	CallStep
	// WriteStep: a sink writes a batch to its target.
	WriteStep
)

// Step describes a span. Fields that do not apply to its kind are zero.
type Step struct {
	Kind StepKind
	// Parent is the span that the step continues. Links are other spans that have led to it.
	Parent TraceContext
	Links  []TraceContext
	// App is the id of the app. Operator is the name of the operator, entity or sink.
	App, Operator string
	// Type is the stored name of the type of the message or call of an entity.
	Type string
	// Topic is written by a SendStep. A ProcessStep and a WriteStep read the record at Offset of its Partition.
	Topic     string
	Partition int32
	Offset    int64
	// Records is the size of the batch of a SendStep or a WriteStep.
	Records int
}
