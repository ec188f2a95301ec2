package eventsource

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Add adds entities to a topology. Entities that send commands to each other, or react to each other's events, must
// be passed to the same call. Only one app may run a given entity, though that app can have any number of processes.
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
			sealed.Open(t).AddMistake(d.name, mistake)
		}
		newOperator(d, all).addTo(t)
		sealed.Open(t).DeclareEntity(d.planned(), d.expected)
	}
}

// operator is the processor of an entity. It is shared by all tasks, and has no state of its own.
type operator struct {
	def       *definition
	snapshots *topology.KeyValueStore[string, *snapshot]
	outcomes  *rawStore
	// decided permanently stores the outcomes of commands that streams have sent.
	decided *rawStore
	// pending stores timeouts, calls and parked messages. See [agent].
	pending       *rawStore
	snapshotSerde snapshotSerde
	replies       *topology.Output[string, reply]
	// peers are the entities to which this one sends messages. outputs has the output that leads to each of them, by name.
	peers   []*definition
	outputs map[string]*topology.Output[string, message]
}

func newOperator(d *definition, all []*definition) *operator {
	op := &operator{
		def: d, outcomes: outcomesStore(d.name), decided: decidedStore(d.name), replies: topology.NewOutput[string, reply]("replies", nil, nil),
		snapshotSerde: newSnapshotSerde(d), outputs: map[string]*topology.Output[string, message]{},
	}
	op.snapshots = topology.NewKeyValueStore[string, *snapshot](entityinfo.States.Of(d.name), serde.String, op.snapshotSerde).SameKeys()
	op.pending = op.pendingStore()
	for _, other := range all {
		if d.sendsTo(other) {
			op.peers = append(op.peers, other)
			op.outputs[other.name] = topology.NewOutput[string, message]("to-"+other.name, nil, nil)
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
		p.Outputs = append(p.Outputs, op.outputs[to.name])
	}
	// Skip records that the source rejects, so that a caller can't stop the entity with a bad record. The outputs always
	// use Fail, regardless of the topology's error policy, because a decision must never be partly applied.
	skip, fail := topology.OnError(topology.Skip()), topology.OnError(topology.Fail())
	// Feedback allows the cycle that arises when entities send messages to each other. AnyOrder makes the task process
	// messages in offset order instead of sorting them by time.
	processed := t.From(d.messagesTopic(), skip, topology.Feedback()).Process(p, topology.Named(d.name), topology.AnyOrder())
	processed.Output(op.replies).To(d.repliesTopic(), fail)
	for _, to := range op.peers {
		processed.Output(op.outputs[to.name]).To(to.messagesTopic(), fail)
	}
}
