package topology

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/pass"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// plan converts a compiled graph into a physical plan.
func (t *Topology) plan(g *graph.Graph) *plan.Physical {
	p := &plan.Physical{Globals: slices.Clone(t.globalTopics), Declared: maps.Clone(t.declared), Entities: slices.Clone(t.entities),
		Schemas: slices.Clone(t.schemas), Recoders: maps.Clone(t.recoders), Exceptions: exceptionsOf(g), Dropped: t.droppedNames()}
	p.Decoded = maps.Clone(t.decoded)
	t.linkKeyedOutputs(g)
	for _, n := range g.Nodes {
		n.ToEntity = n.Role == prop.Sink && entityinfo.Commands.IsOfAny(t.entities, n.Topic)
	}
	for id := range g.SubTopologies {
		p.SubTopologies = append(p.SubTopologies, t.subTopology(g, id))
	}
	graces := plan.GracesOf(p.SubTopologies)
	for id := range p.SubTopologies {
		p.SubTopologies[id].Graces = graces
	}
	p.ForRebuild = func(scope plan.RebuildScope) *plan.Physical { return t.planRebuild(g, scope) }
	return p
}

// checkKeySerdes reports co-partitioned topics that use different key serdes. A key's bytes determine its partition,
// so a join of such topics would work with one partition, but miss most matches with several.
func (t *Topology) checkKeySerdes(g *graph.Graph) (problems []pass.Problem) {
	for _, part := range g.SubTopologies {
		for _, group := range part.Copartitioned {
			for _, j := range group {
				own := g.Nodes[part.Sources[j]]
				keys := t.code[own.Origin].Topic.KeyType()
				k := slices.IndexFunc(group, func(k int) bool {
					other := g.Nodes[part.Sources[k]]
					return t.code[other.Origin].Topic.KeyType() == keys && t.topicOf(g, other).KeyFormat != t.topicOf(g, own).KeyFormat
				})
				if k < 0 {
					continue
				}
				partner := g.Nodes[part.Sources[group[k]]]
				remedy := "repartition with KeySerde, passing that topic's key serde"
				if own.Role != prop.Repartition {
					if partner.Role == prop.Repartition || group[k] > j { // report the mismatch only once, at the partner
						continue
					}
					remedy += ", or use serde.WithName if both serdes write the same bytes"
				}
				other := t.topicOf(g, partner)
				problems = append(problems, pass.At(g.Nodes[own.Origin], fmt.Sprintf(
					"its keys must match those of topic %q, but are encoded as %s and not as %s, so equal keys would land in different partitions: %s",
					other.Name, t.topicOf(g, own).KeyFormat, other.KeyFormat, remedy)))
			}
		}
	}
	return problems
}

func (t *Topology) subTopology(g *graph.Graph, id int) plan.SubTopology {
	part := &g.SubTopologies[id]
	s := plan.SubTopology{ID: id, Copartitioned: part.Copartitioned, RowFormats: map[string]*plan.RowFormat{}, Types: map[string][]plan.StoredType{}}
	for _, source := range part.Sources {
		n := g.Nodes[source]
		var leaders []string
		for _, leader := range n.Leaders {
			leaders = append(leaders, g.Nodes[leader].Topic)
		}
		s.Sources = append(s.Sources, plan.Source{Topic: t.topicOf(g, n), Operator: n.Name, Start: n.Start, IdleTimeout: n.IdleTimeout,
			Partitioner: record.Partitioner(n.Partitioner), Keyed: n.Keyed && !n.FromChangelog, FromChangelog: n.FromChangelog,
			Guards: n.Guards, LoadFirst: n.LoadFirst, Timed: n.Timed || (n.ReadsTurns && n.Role == prop.Source), Ordered: n.Merged,
			Held: n.Held, Follows: n.Role == prop.Source && (n.Awaited || len(leaders) > 0), Leaders: leaders, Leads: n.Leads, Rank: n.Rank,
			DisorderMS: n.Disorder.Milliseconds(), TakesOver: n.Handover, HasSnapshot: n.HasSnapshot, Written: pass.IsWritten(g, n), Feedback: n.Feedback,
			Meets: pass.Meets(g, n)})
		if topic := t.code[n.Origin].Topic; n.Role == prop.Source && topic != nil {
			s.Sources[len(s.Sources)-1].LimitsAhead = topic.Ahead != nil
		}
	}
	sinks := map[int]int{}
	for _, sink := range part.Sinks {
		n := g.Nodes[sink]
		sinks[sink] = len(s.Sinks)
		n.Compacted = n.Role == prop.Sink && t.declared[n.Topic].Compacted
		s.Sinks = append(s.Sinks, plan.Sink{Topic: t.topicOf(g, n), Operator: n.Name, Feeds: feedsOf(g, part, n), Overwrites: run.Overwrites(g, t.code, sink) != "",
			SkipsUpdates: pass.SkipsUpdates(g, n), HandsOver: n.Handover, OrdersKeyless: g.Nodes[n.Origin].OrdersKeyless})
	}
	deadLetters := map[string]int{}
	letters := func(n *graph.Node) {
		for _, topic := range slices.Concat(n.DeadLetters(), run.KeepsExpiredIn(g, n), run.RedrivesThrough(g, n)) {
			if _, known := deadLetters[topic]; known || g.WithoutEffects {
				continue
			}
			deadLetters[topic] = len(s.Sinks)
			s.Sinks = append(s.Sinks, plan.Sink{Topic: plan.Topic{Name: topic}, Operator: n.Name, DeadLetter: true})
		}
	}
	for _, source := range part.Sources {
		letters(g.Nodes[source])
		if g.Nodes[source].Role == prop.Repartition && g.Nodes[source].SubTopology != id {
			s.Operators = append(s.Operators, t.describe(g, g.Nodes[source], id))
		}
	}
	for _, node := range part.Nodes {
		letters(g.Nodes[node])
		s.Operators = append(s.Operators, t.describe(g, g.Nodes[node], id))
	}
	for _, node := range part.Stores {
		s.Stores = append(s.Stores, *g.Nodes[node].Store)
		s.RowFormats[g.Nodes[node].Store.Name] = t.code[g.Nodes[node].Origin].Rows
		s.Types[g.Nodes[node].Store.Name] = g.Nodes[node].Types
		if index := g.Nodes[node].IndexStore(); index != nil {
			s.Stores = append(s.Stores, *index)
		}
	}
	s.Expectations = t.expectationsOf(g, id)
	s.Routings = t.routings(g, part)
	code := t.code[:len(t.code):len(t.code)] // exclude operators that are added later
	s.NewUsing = func(ctx plan.Context, registry *serde.Registry) (plan.Processor, error) {
		return run.New(ctx, g, part, code, sinks, deadLetters, registry)
	}
	s.New = func(ctx plan.Context) (plan.Processor, error) { return s.NewUsing(ctx, nil) }
	return s
}

// feedsOf returns the indexes of the sources upstream of a sink node, or nil if the sink doesn't track event time.
func feedsOf(g *graph.Graph, part *graph.SubTopology, sink *graph.Node) []int {
	if !sink.Timed {
		return nil
	}
	return g.SourceIndexes(part, sink, (*graph.Node).Senders)
}

func (t *Topology) topicOf(g *graph.Graph, n *graph.Node) plan.Topic {
	topic := plan.Topic{Name: n.Topic, Internal: n.Role == prop.Repartition, Partitions: n.Partitions}
	if code := t.code[n.Origin]; code.Topic != nil {
		topic.KeyFormat, topic.ValueFormat = code.Topic.Formats(n)
		if n.Role != prop.Repartition {
			topic.NewCodec = func(registry *serde.Registry) *plan.Codec { return code.Topic.NewCodec(registry, n) }
		}
	}
	if target := t.targets[n.Origin]; target != nil {
		topic.Internal = true
		topic.Target = target
	}
	if types, added := t.topicTypes[n.Origin]; added {
		topic.Types = types
	} else if topic.Internal {
		topic.Types = g.Nodes[n.Origin].Types
	}
	if n.Aggregation != graph.None {
		a := g.Nodes[n.Aggregation]
		topic.Partials = fmt.Sprintf("%s (%v)", a.Store.Name, a.Windows)
		topic.Combined = n.Combined
		aggregates := a.Types[len(a.Types)-1]
		aggregates.Role = plan.PartialsRole
		topic.Types = append(slices.Clip(topic.Types), aggregates)
	}
	return topic
}

// describe describes an operator as it appears in sub-topology id. A repartition appears in two sub-topologies: one
// writes its topic, and the other reads it.
func (t *Topology) describe(g *graph.Graph, n *graph.Node, id int) plan.Operator {
	o := plan.Operator{Name: n.Name, KindLabel: string(n.Kind), Topic: n.Topic, Detail: n.Detail, TTL: n.TTL, Chain: g.Nodes[n.Chain].Name}
	o.Properties = n.Properties
	o.Traits = n.Traits
	o.Joins = joinsRecords(n)
	o.WaitMS = n.Wait.Milliseconds()
	if n.Role == prop.Sink {
		o.Output = t.outputOf(g, n)
	}
	for _, input := range n.Inputs {
		o.Inputs = append(o.Inputs, g.Nodes[input].Name)
	}
	if n.Store != nil {
		o.Store = n.Store.Name
		o.Layout = cmp.Or(n.Layout, string(n.Kind))
	}
	if n.Role == prop.Repartition {
		o.Detail = "write"
		if n.Combined {
			o.Detail = "write partial aggregates"
		}
		if n.SubTopology != id {
			o.Detail = "read"
			o.Inputs = nil
			o.Chain = n.Name
		}
	}
	if topics := slices.Compact(n.DeadLetters()); len(topics) > 0 {
		o.Detail = strings.TrimPrefix(o.Detail+", dead letters to "+strings.Join(topics, " and "), ", ")
	}
	return o
}
