package plan

import "context"

// Tracer records an app's processing steps as spans. Package tracing implements it with OpenTelemetry.
type Tracer interface {
	// Start begins a span, and returns a context and a trace context that identify it. Call end with the step's error, or nil.
	//
	// The span is a child of step.Parent if that is valid, and otherwise of the span in ctx. If neither exists, Start records
	// nothing and returns the zero TraceContext. Start must not block, and must be safe for concurrent use.
	Start(ctx context.Context, step Step) (_ context.Context, _ TraceContext, end func(error))
}

// SealedTracer carries a Tracer through the public API without exposing its methods. Only [OpenTracer] can unwrap it.
type SealedTracer interface{ open() Tracer }

type sealedTracer struct{ tracer Tracer }

func (s sealedTracer) open() Tracer { return s.tracer }

// SealTracer wraps t for embedding in a public type.
func SealTracer(t Tracer) SealedTracer { return sealedTracer{t} }

// OpenTracer returns the Tracer inside s, or nil if s is nil.
func OpenTracer(s SealedTracer) Tracer {
	if s == nil {
		return nil
	}
	return s.open()
}

// StepKind identifies the work that a [Step] covers.
type StepKind uint8

// The kinds of steps.
const (
	SendStep    StepKind = iota + 1 // a writer sends records to a topic
	ProcessStep                     // an input record passes through a task's operators
	UpdateStep                      // a table emits one update that combines records from several traces
	DecideStep                      // an entity handles a command or another message
	CallStep                        // an entity or an asynchronous operator attempts a call
	WriteStep                       // a sink writes a batch to its target
)

// Step describes a span. Fields that don't apply to its kind are zero.
type Step struct {
	Kind StepKind
	// Parent is the parent span. Links are other spans that contributed to the step.
	Parent TraceContext
	Links  []TraceContext
	// App is the app ID. Operator names the operator, entity or sink.
	App, Operator string
	// Type is the stored type name of an entity's message or call.
	Type string
	// Topic, Partition and Offset locate the record that a ProcessStep or WriteStep reads. A SendStep sets only Topic.
	Topic     string
	Partition int32
	Offset    int64
	// Records is the batch size of a SendStep or WriteStep.
	Records int
}
