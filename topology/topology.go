// Package topology is the DSL of Leat: typed streams and tables between topics. [Topology.Build]
// compiles a topology into a [Plan], which package stream runs and package streamtest tests.
//
//	t := topology.New()
//	requests := topology.From(t, httpRequests, topology.EventTime(Request.Time))
//	byRoute := topology.GroupBy("by-route", requests, serde.String, Request.Route)
//	stats := topology.Aggregate("route-stats", byRoute.Window(topology.Tumbling(time.Minute).Grace(10*time.Second)),
//		serde.JSON[Stats](), Stats.Add, topology.OnWindowClose())
//	topology.To(stats.Stream(), rollups)
//	plan, err := t.Build()
//
// # Operators
//
// Operators that keep the types are methods. Operators that change them are functions. An operator
// that creates a store or an internal topic takes its name as the first argument. These names never
// depend on other operators, so you can add operators without renaming topics.
//
// Operators with a user function have two forms. The plain form takes a function of the value, or
// of the key and the value. The Record form, such as [MapRecord], takes a function of the whole
// [Record], which can return an error. [OnError] defines what happens then.
//
// # Mistakes
//
// [Topology.Build] reports all mistakes of the program together, such as a name that is used twice
// or a missing serde. Options that do not fit an operator do not compile.
//
// # Null
//
// Pointers, interfaces and []byte represent null as nil. User functions get nil for such types, and
// a nil result is written as null. For all other types, user functions never see null values:
// Filter, Peek, MapValues, Merge, Repartition and To pass them on, while Map, FlatMap,
// FlatMapValues, SelectKey and Branch drop and count them. [Process] gets all records. A null key
// is a zero value.
//
// Groupings drop and count records with a null key or value of any type, as in Kafka Streams.
//
// # Time
//
// Results do not depend on how fast the input arrives. A record is late if its own input partition has
// already reached the end of its window plus the grace. Late records are dropped and counted, and [Late]
// returns them. A window closes when all partitions that feed it have reached that time or are idle, also
// behind a repartition. Joins see their inputs in the order of event time. docs/time.md explains the rules
// and their exceptions.
//
// [TimeGuards], [MovesTime] and [MaxAhead] protect the other records from one with a wrong clock.
//
// Event times must lie in the years 1970 to 9999. Any other timestamp is an error of the record,
// which the [OnError] policy of the source handles.
//
// A result has the greatest timestamp of the records that it is computed from. A row of [ToTable]
// or [ToVersionedTable] has the timestamp of its record.
//
// # User functions
//
// The operators depend only on the records and their order: the same input gives the same output.
// Only [OnWindowCloseOrIdle] and [WallTTL] add the clock to that. User functions should be
// deterministic, too. A task calls them on its own goroutine, and tasks run in parallel.
package topology

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/pass"
	"github.com/leatlog/leat/topology/internal/run"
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
}

// New returns an empty topology.
func New(opts ...Option) *Topology {
	t := &Topology{names: map[string]bool{}, stores: map[ProcessorStore]int{}, globals: map[string]bool{},
		declared: map[string]plan.TopicSettings{}, targets: map[int]*plan.Target{}}
	if o := collect(opts); o.policy != nil {
		t.policy = *o.policy
	}
	return t
}

// Error is the error of [Topology.Build].
type Error struct {
	// Mistakes has one line for each mistake, with the name of the operator and what to do.
	Mistakes []string
}

// Error implements error.
func (e *Error) Error() string {
	count := "1 mistake"
	if len(e.Mistakes) != 1 {
		count = fmt.Sprintf("%d mistakes", len(e.Mistakes))
	}
	return fmt.Sprintf("topology: %s in the program:\n\t%s", count, strings.Join(e.Mistakes, "\n\t"))
}

// Plan is a compiled topology. Pass it to stream.New to run it. Its methods Describe, DOT, Mermaid
// and MarshalJSON describe it. A plan is immutable and safe for concurrent use.
type Plan = plan.Plan

// BuildOption is an option of [Topology.Build]: [Trace].
type BuildOption struct{ trace io.Writer }

// Trace writes the graph to w after each compiler pass.
func Trace(w io.Writer) BuildOption { return BuildOption{trace: w} }

// Build compiles the topology. Its error is an [*Error] with all mistakes of the program. You can
// add operators and build the topology again.
func (t *Topology) Build(opts ...BuildOption) (*Plan, error) {
	g := t.graph.Clone()
	var trace func(string, *graph.Graph)
	for _, o := range opts {
		if o.trace == nil {
			continue
		}
		trace = func(name string, g *graph.Graph) { fmt.Fprintf(o.trace, "after %s:\n%s\n", name, g) }
	}
	problems := append(t.problems[:len(t.problems):len(t.problems)], pass.Run(g, trace)...)
	if len(problems) > 0 {
		return nil, report(problems)
	}
	return plan.Seal(t.plan(g)), nil
}

func report(problems []pass.Problem) *Error {
	e := &Error{}
	for _, p := range problems {
		line := p.Message
		if p.Operator != "" {
			line = fmt.Sprintf("operator %q: %s", p.Operator, p.Message)
		}
		e.Mistakes = append(e.Mistakes, line)
	}
	return e
}

// Describe builds the topology and returns [Plan.Describe].
func (t *Topology) Describe() (string, error) { return built(t, (*Plan).Describe) }

// DOT builds the topology and returns [Plan.DOT], a drawing for Graphviz.
func (t *Topology) DOT() (string, error) { return built(t, (*Plan).DOT) }

// Mermaid builds the topology and returns [Plan.Mermaid], a flowchart for Mermaid.
func (t *Topology) Mermaid() (string, error) { return built(t, (*Plan).Mermaid) }

// JSON builds the topology and returns the plan as indented JSON.
func (t *Topology) JSON() ([]byte, error) {
	p, err := t.Build()
	if err != nil {
		return nil, err
	}
	return json.MarshalIndent(p, "", "  ")
}

func built(t *Topology, describe func(*Plan) string) (string, error) {
	p, err := t.Build()
	if err != nil {
		return "", err
	}
	return describe(p), nil
}

// add adds an operator and returns its node.
func (t *Topology) add(n graph.Node, c run.Code) int {
	if t.names[n.Name] && n.Durable {
		// A table is often named like its topic, whose name the source has by default.
		for _, other := range t.graph.Nodes {
			if other.Kind == graph.Source && other.Name == n.Name && other.Name == other.Topic {
				other.Name = t.defaultName(other.Topic + ".from")
				t.names[other.Name] = true
			}
		}
	}
	t.names[n.Name] = true
	t.code = append(t.code, c)
	return t.graph.Add(n)
}

// mistake adds a mistake for Build to report.
//
//go:noinline
func (t *Topology) mistake(operator, format string, arguments ...any) {
	t.problems = append(t.problems, pass.Problem{Operator: operator, Message: fmt.Sprintf(format, arguments...)})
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
