package topology

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/stateless"
	"github.com/leatlog/leat/topology/internal/run"
)

// ToTopics writes each record to one of several topics, as [Stream.To] does. choose returns that topic's name:
//
//	orders.ToTopics(tenantTopics, func(r *topology.Record[OrderKey, Order]) string { return "orders-" + r.Key.Tenant })
//
// If the name isn't among the topics, the record fails and the [OnError] policy applies. So bad input can't create a topic, or
// write to one that you didn't intend. With [DeadLetter], you can add the missing topic in a deploy, and redrive its records.
//
// choose also receives records with null values, so that a deletion can follow its key's earlier records. The topics may
// have different serdes and settings. [Named] names the operator that calls choose, and the other options apply to each
// output.
func (s *Stream[K, V]) ToTopics[_ onUse](topics []Topic[K, V], choose func(*Record[K, V]) string, opts ...Option) {
	erased := make([]*anyTopic, len(topics))
	for i := range topics {
		erased[i] = eraseTopic(&topics[i])
	}
	op, names := s.out.router(erased, choose != nil, collect(opts))
	router := s.out.at(op.add(stateless.Route(inputOf[K, V](s.out, op.policy), names, func(r *run.Record[K, V]) string { return choose(outerRecord(r)) })))
	router.writeRoutes(erased, run.Forward[K, V](), opts)
}

// router returns the operator that chooses among the topics, and their names.
func (s flow) router(topics []*anyTopic, given bool, o *options) (op *operator, names []string) {
	op = s.withoutStore(keepingValues(pureStep("route", prop.SameKeys, prop.Records)), given, &options{name: o.name, policy: o.policy})
	if len(topics) == 0 {
		s.t.mistake(op.node.Name, "ToTopics has no topics: list every topic that its function may choose")
	}
	for _, topic := range topics {
		if slices.Contains(names, topic.name) {
			s.t.mistake(op.node.Name, "ToTopics has topic %q twice: list each topic once", topic.name)
		}
		names = append(names, topic.name)
	}
	return op, names
}

// writeRoutes gives a router one branch and one output for each topic. They are named after their topic, so that adding or
// removing a topic doesn't rename the others.
func (s flow) writeRoutes(topics []*anyTopic, forward run.Compile, opts []Option) {
	unnamed := append(slices.Clip(opts), Named(""))
	for _, topic := range topics {
		branch := graph.Node{Kind: "branch", Properties: prop.Pure(prop.SideOutput, prop.SameKeys, prop.Records), KeepsValues: true}
		s.at(s.t.forward(s.node, topic.name, branch, forward)).writeTo(topic, unnamed)
	}
}
