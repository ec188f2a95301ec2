package run

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// extractor turns the records of a table's topic into versions for its history. It runs a second set of the operators between
// the source and the table. As in a rebuild, those have no side effects.
type extractor struct {
	// compile creates the operators, which most tasks never need.
	compile   func() (*Instance, error)
	operators *Instance
	// source is the index of the topic among the operators' sources.
	source int
	// add receives the current record's versions.
	add    func(key []byte, v plan.Version)
	record [1]plan.Record
}

// newExtractor returns an extractor for one of the sources in a result of [pathOfRows]. It keeps no reference to the task's operators.
func newExtractor(i *Instance, source *graph.Node, path []*graph.Node, write VersionWriter) *extractor {
	e := &extractor{}
	ctx := extractorContext{Context: i.Ctx, topic: source.Topic}
	whole := i.Graph
	code := i.code
	registry := i.Registry
	table := func(*Instance, *graph.Node) any {
		return write(func(key []byte, v plan.Version) { e.add(key, v) })
	}
	e.compile = func() (*Instance, error) {
		g, part, code := isolatePath(whole, code, path, table)
		e.source = slices.Index(part.Sources, source.ID)
		return New(ctx, g, part, code, nil, nil, registry)
	}
	return e
}

// isolatePath returns a sub-topology that runs a path in one task. Repartitions pass their records on directly, and table
// replaces the path's last node.
func isolatePath(whole *graph.Graph, declared []Code, path []*graph.Node, table Compile) (*graph.Graph, *graph.SubTopology, []Code) {
	g := whole.Clone()
	g.WithoutEffects = true
	for _, n := range g.Nodes {
		n.CollectsRejectsOf = nil
	}
	code := make([]Code, len(g.Nodes))
	copy(code, declared)
	replace := func(id int, compile Compile) {
		n := g.Nodes[id]
		n.Properties = prop.Pure(prop.Step, prop.SameKeys, prop.OneEach)
		n.Origin = id
		n.Store = nil
		code[id] = Code{Compile: compile}
	}

	part := &graph.SubTopology{}
	for _, n := range path {
		if n.Role == prop.Source {
			part.Sources = append(part.Sources, n.ID)
		}
		if !slices.Contains(part.Nodes, n.ID) {
			part.Nodes = append(part.Nodes, n.ID)
		}
		if n.Role == prop.Repartition {
			replace(n.ID, forward(declared[n.Origin].Topic.input.Records))
		}
		for _, reader := range whole.Readers(n.ID) {
			if whole.Nodes[reader].Role == prop.SideOutput { // a branch sends to all of its outputs
				part.Nodes = append(part.Nodes, reader)
			}
		}
	}
	replace(path[len(path)-1].ID, table)
	return g, part, code
}

// extract implements [plan.HistorySpec.Extract].
func (e *extractor) extract(r *plan.Record, add func(key []byte, v plan.Version)) (err error) {
	if plan.IsProvisional(r.Headers) {
		return nil
	}
	if e.operators == nil {
		e.operators, err = e.compile()
		if err != nil {
			return err
		}
	}
	e.add = add
	e.record[0] = *r
	_, err = e.operators.Process(e.source, e.record[:])
	e.record[0] = plan.Record{}
	if failed, ok := errors.AsType[*plan.OperatorError](err); ok {
		failed.Offset = -1 // the task isn't at this record, so it can't retry the record alone
		return fmt.Errorf("the record at offset %d: %w", r.Offset, err)
	}
	return err
}

// extractorContext keeps an extractor's operators from affecting the task. The task's own operators will process the same
// records, and will count and report their errors.
type extractorContext struct {
	plan.Context
	topic string
}

func (c extractorContext) TopicName(int) string                 { return c.topic }
func (extractorContext) Reads(int) bool                         { return true }
func (extractorContext) Advance(*plan.Record, int64) plan.Stamp { return plan.Stamp{} }
func (extractorContext) NoteTime(int64)                         {}
func (extractorContext) Interrupted() bool                      { return false }
func (extractorContext) Deployment() *plan.Deployment           { return &plan.Deployment{} }
func (extractorContext) Tracer() plan.Tracer                    { return nil }
func (extractorContext) Dropped(string, plan.DropReason, error) {}
func (extractorContext) Failed(string, int64, int64)            {}
func (extractorContext) Warn(string, error)                     {}
func (extractorContext) Streak(operator string) *plan.Streak    { return &plan.Streak{Operator: operator} }

// Isolating makes the error policies apply to panics too.
func (extractorContext) Isolating() bool { return true }

// Attempts makes the error policies skip their retries. A temporary error is still retried.
func (extractorContext) Attempts(bool) int { return math.MaxInt32 }
