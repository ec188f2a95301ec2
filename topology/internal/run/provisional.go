package run

import (
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// This file emits provisional results when the input ends. They come from a second instance of the operators, whose
// store changes are discarded (see [plan.ProvisionalContext]). That way, a rollup can include open minutes in its
// hours, and still count each minute only once when it really closes.
//
// In a topic, a provisional result is marked with [plan.HeaderProvisional]. Since the final result will follow, a
// task that reads such a record doesn't advance its time, and keeps the record away from stateful operators.
// Stateless operators process the record as usual, and preserve the header.

var errNoPartner = errors.New("the input has ended, but records that still wait for a partner are missing from the output, " +
	"because a stream cannot take their results back if the partner comes: to get provisional results, " +
	"send them only to tables, aggregations and topics that are declared as Compacted")

// EmitOpen implements plan.Processor.
func (i *Instance) EmitOpen() error {
	for _, n := range i.nodes.ordered {
		if whyNotProvisional(i.Graph, n.Node) != "" {
			continue
		}
		for _, s := range n.stateful {
			i.Stamp = i.Time.Unordered()
			if err := s.Flush(); err != nil {
				return err
			}
			if c := openResults(n, s); c == nil {
				continue
			} else if n.Emits == prop.Records && !i.Paths.endsInRows(n.Node) {
				i.Ctx.Warn(n.Name, errNoPartner)
			} else if err := c.EmitOpen(); err != nil {
				return err
			}
		}
	}
	return nil
}

// openResults returns s as a [Closing] if it is holding back results, and nil otherwise.
func openResults(n *node, s Stateful) Closing {
	if c, ok := s.(Closing); ok && n.Holds != prop.HoldsNothing && c.HasOpen() {
		return c
	}
	return nil
}

// refusalOfProvisional handles operators that can't accept provisional results. If this instance is provisional and
// the operator can't, it returns a function to call in place of the operator. Otherwise it returns nil.
func refusalOfProvisional(i *Instance, id int) func() {
	if _, provisional := i.Ctx.(plan.ProvisionalContext); !provisional {
		return nil
	}
	n := i.Graph.Nodes[id]
	why := whyNotProvisional(i.Graph, n)
	if why == "" {
		return nil
	}
	err := fmt.Errorf("the input has ended, but the results of open windows are missing downstream of this operator, because %s: "+
		"they will appear when later records close the windows", why)
	return func() { i.Ctx.Warn(n.Name, err) }
}

// whyNotProvisional returns the reason why an operator must not get provisional results, or "".
func whyNotProvisional(g *graph.Graph, n *graph.Node) string {
	hasTimers := slices.ContainsFunc(n.Inputs, func(id int) bool { return g.Nodes[id].Holds == prop.HoldsTimers && g.Nodes[id].Role == prop.Store })
	switch {
	case n.Calls == prop.ForAnswers:
		return "its calls cannot be undone"
	case n.Holds == prop.HoldsSamples:
		return "a database of metrics cannot replace a sample"
	case n.Holds == prop.HoldsRecords, n.Holds == prop.HoldsUnmatched, hasTimers:
		return "it emits records at a time that has not come yet"
	case n.FinalOnly:
		return "its target appends rows, and has no place to mark a provisional one"
	}
	return ""
}

// passage describes what happens to provisional input records downstream of a node.
type passage struct {
	// written is set if the records reach a sink. refused is set if some operator rejects them.
	written, refused bool
}

// passageOf determines what happens to provisional records that are sent to n. behind is the result of [passageBehind].
func passageOf(g *graph.Graph, n *graph.Node, behind func(*graph.Node) passage) passage {
	switch {
	case n.State != prop.Stateless || whyNotProvisional(g, n) != "":
		return passage{refused: true}
	case n.Role == prop.Sink:
		return passage{written: true}
	}
	return behind(n)
}

// passageBehind returns a function that determines what happens to the provisional records that a node emits.
func passageBehind(g *graph.Graph) func(*graph.Node) passage {
	return walk.Memo(func(n *graph.Node, behind func(*graph.Node) passage) (all passage) {
		for _, r := range g.Receivers(n.ID) {
			p := passageOf(g, r, behind)
			all = passage{all.written || p.written, all.refused || p.refused}
		}
		return all
	})
}

// takesProvisional reports whether provisional input records should be sent to an operator.
func (i *Instance) takesProvisional(node int) bool {
	return passageOf(i.Graph, i.Graph.Nodes[node], i.Paths.passageBehind).written
}

// sendProvisional sends the current record, which is provisional, to the operators that accept it.
func (s *source) sendProvisional() error {
	i := s.I
	n := s.I.Graph.Nodes[s.node]
	p := i.Paths.passageBehind(n)
	if p.refused && !s.internal {
		i.Ctx.Dropped(n.Name, plan.DropProvisional, nil)
	}
	if !p.written {
		return nil
	}
	i.provisional = true
	defer func() { i.provisional = false }()
	return s.send()
}

// endsInRows returns a function that reports whether all of a node's results end up in tables or compacted topics, where later
// results can replace them.
func endsInRows(g *graph.Graph, code []Code) func(*graph.Node) bool {
	return walk.Memo(func(n *graph.Node, endsInRows func(*graph.Node) bool) bool {
		receivers := g.Receivers(n.ID)
		return len(receivers) > 0 && !slices.ContainsFunc(receivers, func(r *graph.Node) bool {
			return !isTable(r, code) && !r.Compacted && !endsInRows(r)
		})
	})
}
