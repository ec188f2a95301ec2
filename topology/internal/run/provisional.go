package run

import (
	"errors"
	"slices"

	"github.com/leatlog/leat/topology/internal/graph"
)

// Closing is a [Stateful] operator whose results can wait for their windows to close.
type Closing interface {
	// HasOpen reports whether any do.
	HasOpen() bool
}

// Provisional is a [Closing] operator whose final result replaces an earlier one with the same key.
type Provisional interface {
	// EmitOpen emits the waiting results and keeps them.
	EmitOpen() error
}

var errStaysOpen = errors.New("the input has ended, but results wait for windows that are still open and are missing from the output: " +
	"they appear when later records close the windows")

// EmitOpen implements plan.Processor.
//
// The state does not change, so a later run continues the windows. That limits it to the last operator with state: another
// one behind it would count the provisional result, and later the final one as well.
func (i *Instance) EmitOpen() error {
	for _, id := range i.part.Nodes {
		n := i.Graph.Nodes[id]
		for _, o := range i.operators[id] {
			if c, ok := o.(Closing); !ok || !n.Final || !c.HasOpen() {
				continue
			}
			if p, ok := o.(Provisional); !ok || i.followsFinal(n) || i.leadsToState(n) {
				i.Ctx.Warn(n.Name, errStaysOpen)
			} else if err := p.EmitOpen(); err != nil {
				return err
			}
		}
	}
	return nil
}

// followsFinal reports whether the input of a node lacks the results of open windows.
func (i *Instance) followsFinal(n *graph.Node) bool {
	return slices.ContainsFunc(n.Flows(), func(id int) bool { return i.Graph.Nodes[id].Final || i.followsFinal(i.Graph.Nodes[id]) })
}

// leadsToState reports whether the results of a node reach an operator with state.
func (i *Instance) leadsToState(n *graph.Node) bool {
	return slices.ContainsFunc(i.Graph.Readers(n.ID), func(id int) bool {
		reader := i.Graph.Nodes[id]
		return slices.Contains(reader.Flows(), n.ID) && (i.keepsState(reader) || i.leadsToState(reader))
	})
}
