// Package topology is the DSL of Leat: typed streams and tables between topics. [Topology.Build]
// compiles a topology into a [Plan], which package stream runs and package streamtest tests.
//
//	t := topology.New()
//	t.From(httpRequests, topology.EventTime(Request.Time)).
//		GroupBy("by-route", Request.Route).
//		Window(topology.Tumbling(time.Minute).Grace(10 * time.Second)).
//		Aggregate("route-stats", Stats.Add, topology.OnWindowClose()).
//		To(routeStats)
//	plan, err := t.Build()
//
// # Operators
//
// Every operator is a method, so a topology reads from left to right. [Topology.From] returns a [Stream]. Grouping a stream
// returns a [Grouped], whose aggregations return a [Table], or a [WindowedTable] behind [Grouped.Window].
//
// An operator that creates a store or an internal topic takes its name as the first argument. These names never
// depend on other operators, so you can add operators without renaming topics.
//
// The function of an operator gets the value. If it returns a new key and a new value, as that of [Stream.Map] does, it gets
// both. If you need more, such as the time or the headers, or your function can fail, use the Record form of the operator:
// [Stream.FilterRecord], [Stream.PeekRecord], [Stream.MapValuesRecord], [Stream.MapRecord] or [Grouped.AggregateRecord].
// [OnError] defines what happens after an error.
//
// Some methods have the type parameter "[_ onUse]". Call them as if they had none. It only keeps Go from compiling
// operators that your program does not use. Only a method value needs it: delay := s.Delay[struct{}].
//
// # Serdes
//
// You choose the serdes of your own topics. Stores and internal topics need some, too, and get them by this rule: keys and
// values keep their serde as long as operators keep their type, and a new type gets the serde of [serde.For], which is JSON
// for a struct. [KeySerde] and [ValueSerde] choose another one. The plan records every serde, and an app refuses to read
// state that another one has written, or whose type has lost a field. [Migrate] converts such state.
//
// # Mistakes
//
// [Topology.Build] reports all mistakes of the program together, each with the file and line of your call. Examples are
// a name that is used twice, state that its serde cannot store, and a Filter whose result is not used. Options that do not
// fit an operator do not compile.
//
// # Null
//
// Pointers, interfaces and []byte represent null as nil. User functions get nil for such types, and
// a nil result is written as null. For all other types, user functions never see null values:
// Filter, Peek, MapValues, Merge, Repartition and To pass them on, while Map, FlatMap,
// FlatMapValues, SelectKey and Branch drop and count them. [Stream.Process] gets all records. A null key
// is a zero value.
//
// Groupings drop and count records with a null key or value of any type, as in Kafka Streams.
//
// # Time
//
// Results do not depend on how fast the input arrives. A record is late if its own input partition has
// already reached the end of its window plus the grace. Late records are dropped and counted, and [WindowedGroup.Late]
// returns them. A window closes when all partitions that feed it have reached that time or are idle, also
// behind a repartition.
//
// A topology gives the results of its model: one thread takes all input in the order of time, and passes each record through the whole
// graph before the next. If that is not possible, [Topology.Build] refuses it. docs/concepts/time.md has the exact rules and
// their four exceptions, and [Topology.Describe] lists those that apply to a program.
//
// [TimeGuards], [MovesTime] and [MaxAhead] protect the other records from one with a wrong clock.
//
// Event times must lie in the years 1970 to 9999. Any other timestamp is an error of the record,
// which the [OnError] policy of the source handles.
//
// A result has the greatest timestamp of the records that it is computed from. A row of [Stream.ToTable]
// or [Stream.ToVersionedTable] has the timestamp of its record.
//
// # User functions
//
// The same input gives the same output, unless a program asks for the clock, as with [OnWindowCloseOrIdle]. So user functions
// must be deterministic, too. A task calls them on its own goroutine, and tasks run in parallel.
package topology

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/bridge"
	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/shape"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/pass"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// Topology is a topology to which a program adds operators. It is not safe for concurrent use.
type Topology struct {
	graph    graph.Graph
	code     []run.Code // by node
	names    map[string]bool
	problems []pass.Problem
	policy   ErrorPolicy
	stores   map[ProcessorStore]int // nodes
	// globalTopics has the topics of global tables in order, globals as a set.
	globalTopics []string
	globals      map[string]bool
	declared     map[string]plan.TopicSettings
	targets      map[int]*plan.Target // by node
	feeds        []plan.Feed
	entities     []entityinfo.Entity
	dropped      []droppedStore
	expected     []expected
	decoded      map[string]*shape.Object // by topic
	// keyTypes has the types of the keys of sources and repartitions, by node.
	keyTypes map[int]reflect.Type
	// topicTypes has the types in the topic that the compiler may insert behind a node, see [encodable].
	topicTypes map[int][]plan.StoredType
	// windows has the windows in the keys of each node that makes such keys.
	windows map[int]Windows
	// schemas and recoders are those of the plan.
	schemas  []plan.TopicSchema
	recoders map[string]func(*serde.Registry) plan.Recoder
}

// New returns an empty topology. [OnError] sets the default policy of its operators.
func New(opts ...ErrorOption) *Topology {
	t := &Topology{names: map[string]bool{}, stores: map[ProcessorStore]int{}, globals: map[string]bool{}, decoded: map[string]*shape.Object{},
		declared: map[string]plan.TopicSettings{}, targets: map[int]*plan.Target{}, keyTypes: map[int]reflect.Type{},
		topicTypes: map[int][]plan.StoredType{}, windows: map[int]Windows{}, recoders: map[string]func(*serde.Registry) plan.Recoder{}}
	o := collect(opts)
	if o.policy != nil {
		t.policy = *o.policy
	}
	if o.withHistory {
		t.mistake("", "New has WithHistory: give it to To")
	}
	if o.version != nil {
		t.mistake("", "New has a Version: give it to the operator that has changed")
	}
	return t
}

// Build compiles the topology. Its error lists all mistakes of the program. You can
// add operators and build the topology again.
func (t *Topology) Build() (*Plan, error) { return t.build(nil) }

// build compiles the topology. If trace is not nil, it is called after each compiler pass.
func (t *Topology) build(trace func(pass string, g *graph.Graph)) (*Plan, error) {
	g := t.graph.Clone()
	for id, code := range t.code {
		if code.Topic != nil {
			g.Nodes[id].Encodes = true
			g.Nodes[id].TopicDeadLetter = code.Topic.DeadLetter()
		}
	}
	problems := slices.Concat(t.problems, pass.Run(g, trace))
	if len(problems) == 0 {
		problems = slices.Concat(t.checkKeySerdes(g), t.checkRecoded(g), t.checkExpectations(g))
	}
	problems = slices.Concat(problems, t.checkUnused(), t.checkDropped(g))
	if len(problems) > 0 {
		return nil, errorOf(problems)
	}
	return &Plan{plan.Seal(t.planWithFeeds(g))}, nil
}

func errorOf(problems []pass.Problem) error {
	e := &bridge.BuildError{}
	for _, p := range problems {
		line := p.Message
		if p.Operator != "" {
			line = fmt.Sprintf("operator %q: %s", p.Operator, p.Message)
		}
		if p.Site != "" {
			line = p.Site + ": " + line
		}
		e.Mistakes = append(e.Mistakes, line)
	}
	return e
}

// Describe builds the topology and returns [Plan.Describe].
func (t *Topology) Describe() (string, error) {
	p, err := t.Build()
	if err != nil {
		return "", err
	}
	return p.Describe(), nil
}

// add adds an operator and returns its node.
func (t *Topology) add(n graph.Node, c run.Code) int {
	if missing := n.Missing(); len(missing) > 0 {
		t.mistake(n.Name, "this %s does not declare its %s, which is a bug in Leat: report it", n.Kind, strings.Join(missing, ", "))
	}
	if t.names[n.Name] && n.Durable {
		// A table is often named like its topic, whose name the source has by default.
		for _, other := range t.graph.Nodes {
			if other.Role == prop.Source && other.Name == n.Name && other.Name == other.Topic {
				other.Name = t.defaultName(other.Topic + ".from")
				t.names[other.Name] = true
			}
		}
	}
	t.names[n.Name] = true
	n.Site = callSite()
	t.code = append(t.code, c)
	return t.graph.Add(n)
}

// mistake adds a mistake for Build to report.
//
//go:noinline
func (t *Topology) mistake(operator, format string, arguments ...any) {
	t.problems = append(t.problems, pass.Problem{Site: callSite(), Operator: operator, Message: fmt.Sprintf(format, arguments...)})
}

// complain adds a mistake unless the complaint is "".
//
//go:noinline
func (t *Topology) complain(operator, complaint string) {
	if complaint != "" {
		t.mistake(operator, "%s", complaint)
	}
}

// nameOr returns the name of [Named], or a default name if there is none.
func (o *options) nameOr(t *Topology, otherwise string) string {
	if o.name != "" {
		return o.name
	}
	return t.defaultName(otherwise)
}

// defaultName returns a free name for an operator without one. The name can change when operators
// are added, so stores and internal topics never have such names.
func (t *Topology) defaultName(name string) string {
	candidate := name
	for i := 2; t.names[candidate]; i++ {
		candidate = fmt.Sprintf("%s-%d", name, i)
	}
	return candidate
}
