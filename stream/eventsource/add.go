package eventsource

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/bridge"
	"github.com/leatlog/leat/stream/internal/encoded"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Add makes a topology run entities. Entities that send commands to each other or react to each other's events must be in the same call.
// Only one app may run an entity, in as many processes as you like.
//
//	t := topology.New()
//	eventsource.Add(t, accounts, transfers)
func Add(t *topology.Topology, entities ...AnyEntity) {
	var all []*definition
	for _, e := range entities {
		all = append(all, e.definition())
	}
	for _, d := range all {
		mistakes := append(d.check(), d.checkExpected()...)
		for _, h := range d.handlers {
			if h.other != nil && !slices.Contains(all, h.other) {
				mistakes = append(mistakes, fmt.Sprintf("it works with the entity %s: pass both to the same call of Add", h.other.name))
			}
		}
		slices.Sort(mistakes)
		for _, mistake := range slices.Compact(mistakes) {
			bridge.AddMistake(t, d.name, mistake)
		}
		newOperator(d, all).addTo(t)
		bridge.DeclareEntity(t, d.planned(), d.expected)
	}
}

// operator is the processor of an entity. It is shared by all tasks, and has no state of its own.
type operator struct {
	def       *definition
	snapshots *topology.KeyValueStore[string, *snapshot]
	outcomes  *encoded.Store
	// decided has the outcomes of the commands of streams, for ever.
	decided *encoded.Store
	// pending is the store of the [agent].
	pending       *encoded.Store
	snapshotSerde snapshotSerde
	replies       *topology.Output[string, reply]
	// peers are the entities to which this one sends messages.
	peers []peer
}

type peer struct {
	def    *definition
	output *topology.Output[string, message]
}

func newOperator(d *definition, all []*definition) *operator {
	op := &operator{
		def: d, outcomes: outcomesStore(d.name), decided: decidedStore(d.name), replies: topology.NewOutput[string, reply]("replies", nil, nil),
		snapshotSerde: newSnapshotSerde(d),
	}
	op.snapshots = topology.NewKeyValueStore[string, *snapshot](d.name+"-states", serde.String, op.snapshotSerde).SameKeys()
	op.pending = op.pendingStore()
	op.routeRows()
	for _, other := range all {
		if d.sendsTo(other) {
			op.peers = append(op.peers, peer{other, topology.NewOutput[string, message]("to-"+other.name, nil, nil)})
		}
	}
	return op
}

// sendsTo reports whether the entity can send messages to another one. Every entity sends itself ticks, the results of
// calls, and the outcomes of commands that cannot be sent.
func (d *definition) sendsTo(other *definition) bool {
	return other == d || other.hasHandlerFor(d, kindEvent) || other.hasHandlerFor(d, kindOutcome) || d.hasHandlerFor(other, kindOutcome)
}

func (d *definition) hasHandlerFor(other *definition, k kind) bool {
	for r, h := range d.handlers {
		if r.kind == k && h.other == other {
			return true
		}
	}
	return false
}

func (op *operator) addTo(t *topology.Topology) {
	d := op.def
	p := topology.Processor[string, message]{
		Process: op.process,
		Stores:  []topology.ProcessorStore{d.history, op.snapshots, op.outcomes, op.decided, op.pending},
		Outputs: []topology.ProcessorOutput{op.replies},
	}
	for _, to := range op.peers {
		p.Outputs = append(p.Outputs, to.output)
	}
	// A caller must not be able to stop the entity with a record that its source refuses. But whatever the policy of the topology is, no part of
	// a decision may be skipped.
	skip, fail := topology.OnError(topology.Skip()), topology.OnError(topology.Fail())
	// Entities send messages to each other, and take them in the order of their offsets.
	processed := t.From(d.messagesTopic(), skip, topology.Feedback()).Process(p, topology.Named(d.name), topology.AnyOrder())
	processed.Output(op.replies).To(d.repliesTopic(), fail)
	for _, to := range op.peers {
		processed.Output(to.output).To(to.def.messagesTopic(), fail)
	}
}

// peer returns the output to an entity, or nil.
func (op *operator) peer(name string) *topology.Output[string, message] {
	for _, p := range op.peers {
		if p.def.name == name {
			return p.output
		}
	}
	return nil
}
