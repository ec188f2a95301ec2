package run

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// A fixed filter rejects records that the previous program has written to a keyed output. To find their rows, a rebuild passes
// such a record on anyway, but only towards that output's [collector], which stores a tombstone.

// headerRejected marks such a record in a rebuild's repartition topic. It names the collector, and precedes the time header.
const headerRejected = "leat.rejected"

// retractor leads rejected records to one collector, which may run in another task.
type retractor struct {
	i         *Instance
	collector *graph.Node
	routes    []route
}

// newRetractors returns a retractor for each collector that deletes rows.
func newRetractors(i *Instance) (all []*retractor) {
	for _, n := range i.Graph.Nodes {
		if len(n.CollectsRejectsOf) == 0 {
			continue
		}
		r := &retractor{i: i, collector: n, routes: make([]route, len(i.Graph.Nodes))}
		r.open(n)
		all = append(all, r)
	}
	return all
}

// open adds a node to the routes, and the nodes upstream that a record can pass without changing any state.
func (r *retractor) open(n *graph.Node) {
	if r.routes[n.ID] == takesRows {
		return
	}
	r.routes[n.ID] = takesRows
	for _, id := range n.Senders() {
		sender := r.i.Graph.Nodes[id]
		if sender.Role == prop.Repartition || (sender.Role == prop.Step && canBePassed(sender)) {
			r.open(sender)
		}
	}
}

// Rejections returns the function that a filter must call with the records that it rejects, or nil if nobody needs them.
// next is the filter's outlet.
func (i *Instance) Rejections(filter *graph.Node, next *AnyOutlet) func(AnyRecord) error {
	retractors := slices.DeleteFunc(slices.Clone(i.retractors), func(r *retractor) bool {
		return !slices.Contains(r.collector.CollectsRejectsOf, filter.Name)
	})
	if len(retractors) == 0 {
		return nil
	}
	return func(record AnyRecord) error {
		for _, r := range retractors {
			if err := r.retract(func() error { return next.Send(record) }); err != nil {
				return err
			}
		}
		return nil
	}
}

// retract passes a rejected record through the remaining functions, to find its row.
func (r *retractor) retract(send func() error) error {
	i := r.i
	if wasRejectedBefore := i.retracting != nil; wasRejectedBefore {
		if i.retracting == r {
			return send()
		}
		return nil
	}
	i.retracting = r
	i.Resender = &Resender{i: i}
	i.backfill = r.routes
	_, err := i.Resender.Retract(send)
	i.retracting = nil
	i.Resender = nil
	i.backfill = nil
	return err
}

func (r *retractor) header() plan.Header {
	return plan.Header{Key: headerRejected, Value: []byte(r.collector.Name)}
}

// takeRetractor removes [headerRejected] from a decoded record, and returns its retractor. It returns nil for any other record.
func (i *Instance) takeRetractor(envelope *Envelope) *retractor {
	last := len(envelope.Headers) - 1
	if len(i.retractors) == 0 || last < 0 || envelope.Headers[last].Key != headerRejected {
		return nil
	}
	for _, r := range i.retractors {
		if r.collector.Name == string(envelope.Headers[last].Value) {
			envelope.Headers = envelope.Headers[:last:last]
			return r
		}
	}
	return nil
}
