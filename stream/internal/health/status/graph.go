package status

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// NewGraph returns a plan's graph, without statistics. A repartition's writer and reader appear as one operator.
func NewGraph(p *plan.Physical, app string) Graph {
	g := Graph{Edges: []Edge{}, Stores: []Store{}, DeadLetters: []string{}, Topics: slices.Clone(p.Globals)}
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		for _, o := range s.Operators {
			g.addOperator(o)
			g.Operator(o.Name).Joins = o.Joins
		}
		for _, e := range s.Expectations {
			o := g.Operator(e.Operator)
			o.Expectations = append(o.Expectations, e.String())
		}
		for _, source := range s.Sources {
			name := source.FullName(app)
			if !source.Redrive {
				g.Sources = append(g.Sources, Source{Operator: source.Operator, Topic: name})
				g.Topics = append(g.Topics, name)
			}
		}
		for _, sink := range s.Sinks {
			if sink.DeadLetter {
				g.DeadLetters = append(g.DeadLetters, sink.Name)
				continue
			}
			g.Operator(sink.Operator).Topic = sink.FullName(app)
			g.Topics = append(g.Topics, sink.FullName(app))
			if sink.Target != nil && sink.Target.DeadLetter != "" {
				g.DeadLetters = append(g.DeadLetters, sink.Target.DeadLetter)
			}
		}
		for _, spec := range s.Stores {
			g.Stores = append(g.Stores, Store{Name: spec.Name, Kind: spec.Kind.String(), KeyFormat: spec.KeyFormat, ValueFormat: spec.ValueFormat})
			if !spec.NoChangelog {
				g.Topics = append(g.Topics, plan.ChangelogTopic(app, spec))
			}
		}
	}
	g.Topics = union(g.Topics, g.DeadLetters)
	g.DeadLetters = union(g.DeadLetters, nil)
	return g
}

// GraphOfManifest returns the operators, edges and stores of a stored plan, without figures.
func GraphOfManifest(m *manifest.Manifest) (g Graph) {
	for _, o := range m.Operators {
		g.addOperator(plan.Operator{
			Name: o.Name, KindLabel: o.KindLabel, Properties: o.Properties, Detail: o.Detail, Topic: o.Topic, Store: o.Store,
			Inputs: o.Inputs, Lookups: o.Lookups,
		})
	}
	for _, t := range m.Repartitions {
		if o := g.Operator(t.Operator); o != nil && o.Role == prop.Sink {
			o.Topic = t.Topic
		}
	}
	for _, s := range m.Stores {
		g.Stores = append(g.Stores, Store{Name: s.Name, Kind: s.Kind, KeyFormat: s.Key, ValueFormat: s.Value})
	}
	return g
}

func (g *Graph) addOperator(o plan.Operator) {
	if o.Role == prop.Repartition {
		o.Detail = "" // the detail would describe only the writer or the reader
	}
	findOrAdd(&g.Operators, Operator{Name: o.Name, KindLabel: o.KindLabel, Properties: o.Properties, Detail: o.Detail, Topic: o.Topic, Store: o.Store}, operatorName)
	for port, from := range o.Inputs {
		e := Edge{From: from, To: o.Name}
		if o.Role == prop.SideOutput || o.Role == prop.LateOutput {
			e.Carries = o.Name
		} else if port < len(o.Inputs)-o.Lookups {
			e.Carries = from
		}
		findOrAdd(&g.Edges, e, edgeEnds)
	}
}

func operatorName(o *Operator) string { return o.Name }
func edgeEnds(e *Edge) [2]string      { return [2]string{e.From, e.To} }
func sourceTopic(s *Source) string    { return s.Topic }
func storeName(s *Store) string       { return s.Name }

// Operator returns the operator with a name, or nil.
func (g *Graph) Operator(name string) *Operator { return find(g.Operators, name, operatorName) }

// Source returns the source of a topic, or nil.
func (g *Graph) Source(topic string) *Source { return find(g.Sources, topic, sourceTopic) }

// Store returns the store with a name, or nil.
func (g *Graph) Store(name string) *Store { return find(g.Stores, name, storeName) }

// Add adds the figures of another process. During a deployment, that process can also have other operators.
func (g *Graph) Add(other *Graph) {
	for _, o := range other.Operators {
		findOrAdd(&g.Operators, Operator{Name: o.Name, KindLabel: o.KindLabel, Properties: o.Properties, Detail: o.Detail, Topic: o.Topic, Store: o.Store}, operatorName).Add(o)
	}
	for _, e := range other.Edges {
		findOrAdd(&g.Edges, e, edgeEnds)
	}
	for _, s := range other.Sources {
		findOrAdd(&g.Sources, Source{Operator: s.Operator, Topic: s.Topic}, sourceTopic).Lag += s.Lag
	}
	for _, s := range other.Stores {
		sum := findOrAdd(&g.Stores, Store{Name: s.Name, Kind: s.Kind, KeyFormat: s.KeyFormat, ValueFormat: s.ValueFormat}, storeName)
		sum.Bytes += s.Bytes
		sum.CacheBytes += s.CacheBytes
		sum.CacheHits += s.CacheHits
		sum.CacheMisses += s.CacheMisses
	}
	g.Topics = union(g.Topics, other.Topics)
	g.DeadLetters = union(g.DeadLetters, other.DeadLetters)
}

// maxHotKeys is the maximum number of hot keys reported per operator.
const maxHotKeys = 5

// Add adds the figures of the same operator in other tasks.
func (o *Operator) Add(other Operator) {
	weight := float64(other.In) / float64(max(1, o.In+other.In))
	if rate := o.InRate + other.InRate; rate > 0 {
		weight = other.InRate / rate
	}
	for i := range o.HotKeys {
		o.HotKeys[i].Share *= 1 - weight
	}
	for _, k := range other.HotKeys {
		findOrAdd(&o.HotKeys, HotKey{Key: k.Key}, func(k *HotKey) string { return k.Key }).Share += k.Share * weight
	}
	slices.SortFunc(o.HotKeys, func(a, b HotKey) int { return cmp.Or(cmp.Compare(b.Share, a.Share), cmp.Compare(a.Key, b.Key)) })
	o.HotKeys = o.HotKeys[:min(len(o.HotKeys), maxHotKeys)]

	o.Feed = cmp.Or(o.Feed, other.Feed)
	o.Joins = o.Joins || other.Joins
	if len(other.Expectations) > 0 {
		o.Expectations = union(o.Expectations, other.Expectations)
	}
	o.Unmatched += other.Unmatched
	o.In += other.In
	o.Out += other.Out
	o.InRate += other.InRate
	o.OutRate += other.OutRate
	o.Busy += other.Busy
	for reason, n := range other.Dropped {
		o.Drop(reason, n)
	}
	for _, d := range other.Decisions {
		sum := findOrAdd(&o.Decisions, DecisionRate{Decision: d.Decision}, func(d *DecisionRate) entityinfo.Decision { return d.Decision })
		sum.Messages += d.Messages
		sum.Rate += d.Rate
		sum.Reason = cmp.Or(sum.Reason, d.Reason)
	}
	if other.Rollup != nil {
		o.Rollup = cmp.Or(o.Rollup, &rollupinfo.Figures{})
		o.Rollup.Add(other.Rollup)
	}
	if other.Watermark != nil {
		o.AddWatermark(*other.Watermark)
	}
}

// Drop counts dropped records.
func (o *Operator) Drop(reason string, n uint64) {
	if o.Dropped == nil {
		o.Dropped = map[string]uint64{}
	}
	o.Dropped[reason] += n
}

func find[T any, K comparable](list []T, key K, keyOf func(*T) K) *T {
	for i := range list {
		if keyOf(&list[i]) == key {
			return &list[i]
		}
	}
	return nil
}

func findOrAdd[T any, K comparable](list *[]T, item T, keyOf func(*T) K) *T {
	if found := find(*list, keyOf(&item), keyOf); found != nil {
		return found
	}
	*list = append(*list, item)
	return &(*list)[len(*list)-1]
}

func union(a, b []string) []string {
	all := append(append([]string{}, a...), b...)
	slices.Sort(all)
	return slices.Compact(all)
}
