package topology

import (
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/processor"
	"github.com/leatlog/leat/topology/internal/operator/window"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// A rescale moves each row of a store to the task that gets the records of its key. An operator declares in graph.Node.Routing
// where its rows have that key. This file checks the other half: that the tasks get their records by the same bytes.

// routedBy returns the routing of a store whose rows have keys of this serde.
func routedBy(owner plan.RowOwner, key run.Format) graph.Routing {
	return graph.Routing{Owner: owner, KeyFormat: key.Name()}
}

// routings returns plan.SubTopology.Routings.
func (t *Topology) routings(g *graph.Graph, part *graph.SubTopology) map[string]plan.Routing {
	all := map[string]plan.Routing{}
	for _, id := range part.Stores {
		n := g.Nodes[id]
		all[n.Store.Name] = t.routing(g, n, n.Routing.Owner)
		if index := n.IndexStore(); index != nil && n.TTL.MS != 0 {
			all[index.Name] = t.routing(g, n, timers.IndexOwner)
		} else if index != nil {
			all[index.Name] = t.routing(g, n, window.IndexOwner)
		}
	}
	return all
}

// routing returns the routing of one of the stores of a node.
func (t *Topology) routing(g *graph.Graph, n *graph.Node, owner plan.RowOwner) plan.Routing {
	if n.Routing.Refusal != "" {
		return plan.Routing{Refusal: n.Routing.Refusal}
	}
	if n.Routing.SharesInput && (g.Nodes[n.Inputs[0]].Role != prop.Source || len(g.Readers(n.Inputs[0])) > 1) {
		return plan.Routing{Refusal: "other operators get the records of its topic too, and would get some of them twice: let it read the topic directly and alone"}
	}
	if n.Routing.Whole {
		return plan.Routing{Owner: func(_, _ []byte) (plan.Owner, error) { return plan.Owner{All: true}, nil }, SharesInput: n.Routing.SharesInput}
	}
	users := []int{n.ID}
	if n.State == prop.FromProcessors {
		users = g.Readers(n.ID)
	}
	const repartition = "only an operator behind a Repartition by its keys can be rescaled"
	suffix := 0
	for _, user := range users {
		for _, input := range g.Nodes[user].Flows() {
			if by := g.Nodes[input].KeyChangedBy; by != graph.None {
				why := fmt.Sprintf("operator %q changes the keys before it, so its rows are not in the partitions of their keys", g.Nodes[by].Name)
				if n.State == prop.Queue {
					return plan.Routing{Refusal: why, IfWaiting: true}
				}
				return plan.Routing{Refusal: why + ": " + repartition}
			}
		}
		for _, source := range g.SourcesOf(user) {
			topic := t.topicOf(g, g.Nodes[source])
			same := false
			if suffix, same = windowBytes(n.Routing.KeyFormat, topic.KeyFormat); !same {
				return plan.Routing{Refusal: fmt.Sprintf("its keys are encoded as %s, but those of topic %s as %s, so a row does not tell its partition: %s",
					n.Routing.KeyFormat, topic.Name, topic.KeyFormat, repartition)}
			}
		}
	}
	return plan.Routing{Owner: func(key, row []byte) (plan.Owner, error) {
		o, err := owner(key, row)
		if err != nil || o.Key == nil {
			return o, err
		}
		if len(o.Key) < suffix {
			return o, plan.ErrRowLayout
		}
		return plan.Owner{Key: o.Key[:len(o.Key)-suffix]}, nil
	}}
}

// windowBytes compares the serdes of the keys of a store and of a topic, by their names. The results of windows stay in the task of
// their key, so the keys of the store can have n more bytes at their end. same reports whether that is the only difference.
func windowBytes(stored, topic string) (n int, same bool) {
	for stored != topic {
		if inner, ok := strings.CutPrefix(stored, "session("); ok {
			stored = strings.TrimSuffix(inner, ")")
			n += statekey.SessionSpanSize
		} else if inner, ok := strings.CutPrefix(stored, "windowed("); ok && strings.Contains(inner, ",") {
			stored = inner[:strings.LastIndex(inner, ",")]
			n += statekey.WindowStartSize
		} else {
			return 0, false
		}
	}
	return n, true
}

// processorRouting returns the routing of a store that processors use.
func processorRouting(sameKeys bool, owner plan.RowOwner, key run.Format) graph.Routing {
	if !sameKeys {
		return graph.Routing{Refusal: "a processor can write any key to it: if it uses only the key of the current record, declare the store with SameKeys"}
	}
	return routedBy(owner, key)
}

// SameKeys declares that processors use the store only for the key of the record or timer that they are handling, and returns s.
// A rescale can then move each row to the task that gets its key. It refuses other stores. Call SameKeys before the store is
// added to a topology:
//
//	visits := topology.NewKeyValueStore("visits", serde.String, serde.Int64).SameKeys()
//
// Put returns an error for another key, except in a punctuation, which should only change keys that the store has.
func (s *KeyValueStore[K, V]) SameKeys() *KeyValueStore[K, V] {
	s.options.sameKeys = true
	return s
}

// SameKeys is [KeyValueStore.SameKeys] for versions.
func (s *VersionedStore[K, V]) SameKeys() *VersionedStore[K, V] {
	s.options.sameKeys = true
	return s
}

// SameKeys is [KeyValueStore.SameKeys] for timers. Set returns an error for another key than the current one.
func (t *Timers[K, V]) SameKeys() *Timers[K, V] {
	t.options.sameKeys = true
	return t
}

// checkKey returns an error if a store with SameKeys gets another key.
func (d *processorStore[K, V]) checkKey(c *ProcessorContext, key K) error {
	if !d.options.sameKeys {
		return nil
	}
	return processor.CheckSameKey(&c.run, d.spec.Name, key)
}
