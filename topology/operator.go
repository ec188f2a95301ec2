package topology

import (
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// The generic methods of this package only connect the types. They leave names, options and checks to a [flow], which has no
// type parameters. There are two reasons.
//
// The compiler compiles every method of Stream[K, V] for each K and V of a program, whether it is called or not, unless the
// method has type parameters of its own. The same then holds for Grouped[K, V], Table[K, V] and all other types that these
// methods return. So these methods must be thin.
//
// For the same reason, Go rejects a method that leads from Stream[K, V] to Stream[WindowedKey[K], V]: that type would need
// Stream[WindowedKey[WindowedKey[K]], V], and so on. Tables with windows therefore have a type of their own, which shares its
// code with Table through a flow. The few methods that must return such a stream name its type with a type parameter, which
// the compiler infers, as in WindowedTable.Stream.

// flow is the output of a node: a stream, a group or the updates of a table, without its type parameters.
type flow struct {
	t    *Topology
	node int
	// key and value are a Serde[K] and a Serde[V]. They are never nil, except for the values of a cogroup.
	key, value run.Format
}

func (s flow) name() string { return s.t.graph.Nodes[s.node].Name }

// at returns the output of a node whose records have the same serdes as those of s.
func (s flow) at(node int) flow { return flow{s.t, node, s.key, s.value} }

// serdeOf returns the serde for results of type T: the given one if it is for that type, or else the default one.
// It has no migrations, because these belong to the operator that was given them.
//
//go:noinline
func serdeOf[T any](given run.Format) Serde[T] {
	if s, same := stores.Untagged(given).(Serde[T]); same {
		return s
	}
	return serde.For[T]()
}

// results returns the output of a node that turns the records of s into records of other types.
//
//go:noinline
func results[K, V any](s flow, node int) flow {
	return flow{s.t, node, serdeOf[K](s.key), serdeOf[V](s.value)}
}

// inputOf describes the records of a flow for the runtime of an operator.
//
//go:noinline
func inputOf[K, V any](s flow, policy run.Policy) run.Input[K, V] {
	value, _ := s.value.(Serde[V])
	return run.Input[K, V]{Policy: policy, Key: s.key.(Serde[K]), Value: value}
}

// stored returns s with the serdes with which an operator writes its records to a store or an internal topic.
func (s flow) stored(operator string, o *options) flow {
	s.t.settleSerdes(operator, o, &s.key, &s.value)
	return s
}

// settleSerdes applies [KeySerde], [ValueSerde] and [Migrate] to the serdes of what an operator stores, and checks the result.
func (t *Topology) settleSerdes(operator string, o *options, key *run.Format, values ...*run.Format) {
	for _, value := range values {
		*value = forState(*value)
	}
	for _, chosen := range o.serdes {
		option := "ValueSerde"
		what := "values"
		places := values
		used := false
		if chosen.ofKeys {
			option = "KeySerde"
			what = "keys"
			places = []*run.Format{key}
		}
		for _, place := range places {
			if chosen.serde != nil && chosen.replaces(*place) {
				*place = chosen.serde
				used = true
			}
		}
		switch {
		case chosen.serde == nil:
			t.mistake(operator, "the serde in %s is nil: pass one, or remove the option", option)
		case !used:
			t.mistake(operator, "%s has a serde for %s, but this operator stores no %s of that type: pass one for the right type, or remove the option",
				option, chosen.of, what)
		}
	}
	t.checkSerde(operator, *key)
	var settled []run.Format
	for _, value := range values {
		*value = o.migrated(*value)
		t.checkSerde(operator, *value)
		settled = append(settled, *value)
	}
	t.checkMigrations(operator, o, settled...)
}

// forState returns the serde for values that have come with another one, and are now stored. The JSON of a topic has to suit other
// programs, but state must come back as it was. Keys keep their serde, because their bytes decide their partitions.
func forState(value run.Format) run.Format {
	if s, ok := value.(interface{ ForState() any }); ok {
		return s.ForState().(run.Format)
	}
	return value
}

// checkSerde adds a mistake if a serde cannot keep state.
func (t *Topology) checkSerde(operator string, s run.Format) {
	if err := serde.Check(s); err != nil {
		t.mistake(operator, "the serde %s loses data: %v", s.Name(), err)
	}
}

// needs adds a mistake unless the functions that the user has passed to an operator are given, which means not nil.
func (t *Topology) needs(given bool, operator string, kind graph.Kind) {
	if !given {
		t.mistake(operator, "the function of this %s is nil", kind)
	}
}

// also adds other to the inputs of an operator that reads s, and reports whether it belongs to the same topology.
func (s flow) also(other flow, n *graph.Node) bool {
	if other.t != s.t {
		s.t.mistake(n.Name, "it reads %q of another topology: declare both in one", other.name())
		return false
	}
	n.Inputs = append(n.Inputs, other.node)
	return true
}

// operator is an operator that is checked, but lacks its code.
type operator struct {
	t      *Topology
	node   graph.Node
	policy run.Policy
}

// add adds the operator to the topology and returns its node.
func (op *operator) add(compile run.Compile) int { return op.addCode(run.Code{Compile: compile}) }

//go:noinline
func (op *operator) addCode(code run.Code) int { return op.t.add(op.node, code) }

// pureStep declares an operator whose results depend only on the current record, see [prop.Pure].
//
//go:noinline
func pureStep(kind graph.Kind, keys prop.Keys, emits prop.Emits) graph.Node {
	return graph.Node{Kind: kind, Properties: prop.Pure(prop.Step, keys, emits)}
}

// stateless returns an operator without a store that reads s. n has its kind and properties.
func (s flow) stateless(n graph.Node, given bool, opts []Option) *operator {
	o := collect(opts)
	op := s.withoutStore(n, given, o)
	s.t.refuseAnyOrder(op.node.Name, o)
	return op
}

// withoutStore is stateless for an operator that applies [AnyOrder] itself.
func (s flow) withoutStore(n graph.Node, given bool, o *options) *operator {
	n.Name = o.nameOr(s.t, s.name()+"."+string(n.Kind))
	n.Named = o.name != ""
	s.t.setVersion(&n, o)
	s.t.needs(given, n.Name, n.Kind)
	policy := s.t.policyOf(n.Name, o)
	n.Inputs = []int{s.node}
	n.DeadLetter = policy.DeadLetter
	return &operator{s.t, n, policy}
}

// stateful returns an operator that reads s and has a store. n has its name, kind and properties, and describes its rows.
func (s flow) stateful(n graph.Node, o *options, store state.Spec) *operator {
	policy := s.t.policyOf(n.Name, o)
	n.Inputs = []int{s.node}
	n.DeadLetter = policy.DeadLetter
	return &operator{s.t, s.t.withStore(n, o, store), policy}
}

// withStore returns a node with a store of the same name.
func (t *Topology) withStore(n graph.Node, o *options, store state.Spec) graph.Node {
	store.Name = n.Name
	store.InMemory = o.inMemory
	store.Topic = o.permanent
	n.Durable = true
	n.Store = &store
	t.setFormerName(&n, o)
	t.setTTL(&n, o)
	t.setVersion(&n, o)
	return n
}

// forward adds an operator that passes on records of a node, and returns its own node. It is named after that node and suffix.
func (t *Topology) forward(node int, suffix string, n graph.Node, compile run.Compile) int {
	n.Name = t.defaultName(t.graph.Nodes[node].Name + "." + suffix)
	n.Inputs = []int{node}
	return t.add(n, run.Code{Compile: compile})
}

// sideOutput returns the records that a node sends besides its results. They have the serdes of s if they have its types.
func sideOutput[K, V any](s flow, node int, kind graph.Kind, role prop.Role) flow {
	n := graph.Node{Kind: kind, Properties: prop.Pure(role, prop.SameKeys, prop.Records), Lookups: 1}
	return results[K, V](s, s.t.forward(node, string(kind), n, run.Forward[K, V]()))
}
