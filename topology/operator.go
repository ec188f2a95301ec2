package topology

import (
	"fmt"
	"reflect"

	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// The generic functions of this package only connect the types. They leave names, options and checks to functions that
// are not generic, which the compiler does not compile again for each type of a program.

// flow is a [Stream] without its type parameters.
type flow struct {
	t    *Topology
	node int
	// key and value are nil if they are not known.
	key, value         run.Format
	keyType, valueType reflect.Type
}

//go:noinline
func flowOf[K, V any](s *Stream[K, V]) *flow {
	return &flow{s.t, s.node, s.key, s.value, reflect.TypeFor[K](), reflect.TypeFor[V]()}
}

func (s *flow) name() string { return s.t.graph.Nodes[s.node].Name }

// unwritable returns why the stream cannot be written to a topic or store, or "".
func (s *flow) unwritable() string {
	const text = `there is no serde for its %s, of type %s, behind "%s": call %s on the stream first`
	switch {
	case s.key == nil:
		return fmt.Sprintf(text, "keys", s.keyType, s.name(), "WithKeySerde")
	case s.value == nil:
		return fmt.Sprintf(text, "values", s.valueType, s.name(), "WithValueSerde")
	}
	return lossy(s.key, s.value)
}

// lossy returns why one of the serdes cannot keep state, or "". It ignores those that are nil.
//
//go:noinline
func lossy(serdes ...run.Format) string {
	for _, s := range serdes {
		if err := serde.Check(s); err != nil {
			return fmt.Sprintf("the serde %s loses data: %v", s.Name(), err)
		}
	}
	return ""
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

// inputOf describes the records of a stream for the runtime of an operator.
func inputOf[K, V any](s *Stream[K, V], policy run.Policy) run.Input[K, V] {
	return run.Input[K, V]{Policy: policy, Key: s.key, Value: s.value}
}

// stateless returns an operator without a store. n has its kind, and its inputs other than s. given is false if a
// function of the user is nil.
func (s *flow) stateless(n graph.Node, given bool, opts []StreamOption) *operator {
	o := collect(opts)
	n.Name = o.nameOr(s.t, s.name()+"."+string(n.Kind))
	if !given {
		s.t.mistake(n.Name, "the function of this %s is nil", n.Kind)
	}
	policy := s.t.policyOf(n.Name, o)
	n.Inputs, n.DeadLetter = append([]int{s.node}, n.Inputs...), policy.DeadLetter
	return &operator{s.t, n, policy}
}

// forward adds an operator that passes on records of a node, and returns its own node. It is named after that node and
// suffix. lookups is 1 if the node sends it other records than its results.
func (t *Topology) forward(node int, suffix string, kind graph.Kind, lookups int, compile run.Compile) int {
	name := t.defaultName(t.graph.Nodes[node].Name + "." + suffix)
	return t.add(graph.Node{Name: name, Kind: kind, Inputs: []int{node}, Lookups: lookups}, run.Code{Compile: compile})
}

// sideOutput returns the stream of records that a node sends besides its results.
func sideOutput[K, V any](t *Topology, node int, kind graph.Kind, key Serde[K], value Serde[V]) *Stream[K, V] {
	return &Stream[K, V]{t, t.forward(node, string(kind), kind, 1, run.Forward[K, V]()), key, value}
}
