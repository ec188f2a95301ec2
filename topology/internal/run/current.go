package run

import (
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/report"
)

// current describes the record that the operators of a task are processing.
type current struct {
	// Stamp belongs to the record that is being passed on. An operator that emits another record in the middle of one must
	// restore it.
	Stamp plan.Stamp
	// steps counts what has left the task, or has begun to wait, since the last source record began. See plan.Turn.
	steps uint64
	// record is the source record, and source its index in plan.SubTopology.Sources. record is nil during a flush or
	// punctuation.
	source int
	record *plan.Record
	// Redrive is set while a dead letter is processed again.
	Redrive *Redrive
	// CallingSince is set while the result of a call is passed on. It is the wall time at which its record began to wait. A further call
	// keeps that time, or the app would take it for that of a later record, and would let others overtake it.
	CallingSince int64
	// Partial is set while an aggregation merges a partial aggregate.
	Partial Partial
	// Trace is the span of the current record if that belongs to a sampled trace, see trace.go. dropped is the error for which an
	// operator has dropped it.
	Trace   *report.TraceContext
	dropped error
	// provisional is set while the source record is a provisional result, see provisional.go.
	provisional bool
	// backfill is set while a table passes its rows to new operators. It has the route of each node.
	backfill []route
}

// NextStep returns the step that the current record would get if it left the task now.
func (c *current) NextStep() uint64 { return c.steps }

// appendStep appends the next step to a path.
func (c *current) appendStep(path []byte) []byte {
	c.steps++
	return plan.AppendStep(path, c.steps-1)
}

// Partial is a record of a repartition topic that stands for several records: their aggregate. Package aggregate explains why.
type Partial struct {
	// operator is the name of the aggregation.
	operator string
	// Records is the number of records, and Encoded their aggregate.
	Records int64
	Encoded []byte
}

// isFor reports whether the current record of an operator is a partial aggregate. The operators behind it can get results
// meanwhile, which are ordinary records.
func (p *Partial) isFor(operator string) bool { return p.operator == operator }

// Redrive is a dead letter that is processed again, see redrive.go. Its exported methods also work on nil.
type Redrive struct {
	// operator is the node that failed.
	operator int
	// path has the nodes from the entry to the operator, both included.
	path map[int]bool
	// elements has, for each node on the path that makes several records of one, the index of the
	// one that failed.
	elements map[int]int
	// redrives counts how often it was processed again, including this time.
	redrives int
	// deadLetter is the dead letter in its redrive topic.
	deadLetter *plan.Record
}

// Redriven returns the redrive of a record that has waited in a store since then. It knows only the count.
func Redriven(count int) *Redrive { return &Redrive{redrives: count} }

// leaves reports whether the edge between two nodes leads away from the path.
func (r *Redrive) leaves(from, to int) bool { return r.HasPassed(from) && !r.path[to] }

// HasPassed reports whether a node has processed the record without an error before.
func (r *Redrive) HasPassed(node int) bool { return r != nil && node != r.operator && r.path[node] }

// Skips reports whether a node made the element of a record that did not fail.
func (r *Redrive) Skips(node, element int) bool {
	if r == nil {
		return false
	}
	failed, several := r.elements[node]
	return several && failed != element && failed != wholeRecord
}

// Count returns how often the current record was redriven.
func (r *Redrive) Count() int {
	if r == nil {
		return 0
	}
	return r.redrives
}
