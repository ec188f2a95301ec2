package plan

// StepGate is a [Context] that looks at the following records before it stamps one whose event time makes a large step. Package
// watermark explains why.
type StepGate interface {
	// Admits is called for each record of an input topic, before [Context.Approach] and [Context.Advance]. If it
	// returns false, [Processor.Process] must return without processing that record. The task will offer it again.
	Admits(r *Record, eventTime int64) bool
}
