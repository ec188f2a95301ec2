package run

import (
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// This file emits provisional results at the end of the input. They come from a second instance of the operators, whose
// changes to the stores are discarded, see [plan.ProvisionalContext]. So a rollup can add the open minutes to its hours, and
// still counts each minute once when it really closes.

// Closing is a [Stateful] operator whose results can wait for their windows to close.
type Closing interface {
	// HasOpen reports whether any do.
	HasOpen() bool
	// EmitOpen emits them. The operator is not used afterwards.
	EmitOpen() error
}

// KindDelay is the kind of a [Delay] node.
const KindDelay graph.Kind = "delay"

var errNoPartner = errors.New("the input has ended, but records that still wait for a partner are missing from the output, " +
	"because a stream cannot take their results back if the partner comes: to get provisional results, " +
	"send them only to tables, aggregations and topics that are declared as Compacted")

// EmitOpen implements plan.Processor.
func (i *Instance) EmitOpen() error {
	for _, id := range i.part.Nodes {
		n := i.Graph.Nodes[id]
		if i.whyNotProvisional(n) != "" {
			continue
		}
		for _, o := range i.operators[id] {
			i.Stamp = i.Created(i.Time())
			if err := o.Flush(); err != nil {
				return err
			}
			if c, ok := o.(Closing); !ok || !n.Final() && n.Kind != graph.Suppress || !c.HasOpen() {
				continue
			} else if n.Windows != nil && n.Windows.Kind == "join" && !i.endsInRows(n) {
				i.Ctx.Warn(n.Name, errNoPartner)
			} else if err := c.EmitOpen(); err != nil {
				return err
			}
		}
	}
	return nil
}

// refusal returns nil if an operator may get the records of this instance. Otherwise it returns what to do with them instead.
func (i *Instance) refusal(id int) func() {
	if _, provisional := i.Ctx.(plan.ProvisionalContext); !provisional {
		return nil
	}
	n := i.Graph.Nodes[id]
	why := i.whyNotProvisional(n)
	if why == "" {
		return nil
	}
	err := fmt.Errorf("the input has ended, but the results of open windows are missing behind this operator, because %s: "+
		"they appear when later records close the windows", why)
	return func() { i.Ctx.Warn(n.Name, err) }
}

// whyNotProvisional returns the reason why an operator must not get provisional results, or "".
func (i *Instance) whyNotProvisional(n *graph.Node) string {
	nodes := i.Graph.Nodes
	switch {
	case n.Kind == KindAsync:
		return "its calls cannot be undone"
	case n.Kind == graph.Rollup:
		return "a database of metrics cannot replace a sample"
	case n.Kind == KindDelay, n.Kind == graph.WaitingJoin, slices.ContainsFunc(n.Inputs, func(id int) bool { return nodes[id].Kind == KindTimers }):
		return "it emits records at a time that has not come yet"
	case n.Kind == graph.Sink && slices.ContainsFunc(nodes, func(s *graph.Node) bool {
		return s.Kind == graph.Source && s.Topic == n.Topic && i.leadsToState(s)
	}):
		return "the app reads its topic again and would count them twice"
	}
	return ""
}

// receivers returns the nodes that get the records of a node.
func (i *Instance) receivers(n *graph.Node) (list []*graph.Node) {
	for _, id := range i.Graph.Readers(n.ID) {
		if reader := i.Graph.Nodes[id]; slices.Contains(reader.Senders(), n.ID) {
			list = append(list, reader)
		}
	}
	return list
}

// leadsToState reports whether the results of a node reach an operator with state.
func (i *Instance) leadsToState(n *graph.Node) bool {
	return slices.ContainsFunc(i.receivers(n), func(r *graph.Node) bool { return i.keepsState(r) || i.leadsToState(r) })
}

// endsInRows reports whether all results of a node become rows, which later results with the same key replace.
func (i *Instance) endsInRows(n *graph.Node) bool {
	receivers := i.receivers(n)
	return len(receivers) > 0 && !slices.ContainsFunc(receivers, func(r *graph.Node) bool {
		table := r.Store != nil && i.code[r.ID].Rows != nil
		return !table && !r.Compacted && !i.endsInRows(r)
	})
}

// keepsState reports whether an operator has a store or is a processor that declares one.
func (i *Instance) keepsState(n *graph.Node) bool {
	return n.Store != nil || slices.ContainsFunc(n.Inputs[len(n.Flows()):], func(lookup int) bool {
		kind := i.Graph.Nodes[lookup].Kind
		return kind == KindStore || kind == KindVersionedStore
	})
}
