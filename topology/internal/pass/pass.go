// Package pass compiles a topology's logical graph. A fixed sequence of passes turns the graph declared by the DSL
// into sub-topologies that can be planned. Each pass changes the graph or reports problems. If a pass reports
// problems, the passes that depend on it are skipped, since they would only repeat them.
package pass

import (
	"slices"

	"github.com/leatlog/leat/topology/internal/graph"
)

// Problem is a mistake in the user's topology.
type Problem struct {
	// Site is the file and line of the user's call. Both fields are empty if the problem concerns the whole topology.
	Site, Operator string
	// Message says what is wrong and what to do.
	Message string
}

// At returns a Problem located at node n.
func At(n *graph.Node, message string) Problem { return Problem{n.Site, n.Name, message} }

// Pass is one step of the compiler.
type Pass struct {
	// Name identifies the pass in traces.
	Name string
	// After lists the passes that must run first.
	After []string
	// Reason explains what the pass does, and why it depends on the passes in After.
	Reason string
	// Run changes the graph and returns the problems in the order of the operators.
	Run func(*graph.Graph) []Problem
}

// Passes returns the passes in order.
func Passes() []Pass {
	return []Pass{
		{"merge-repartitions", nil,
			"merges repartitions that are declared twice, because names must be unique afterwards", mergeRepartitions},
		{"check-names", []string{"merge-repartitions"},
			"checks that names are valid and unique, because topics, directories and metrics use them", checkNames},
		{"check-topics", nil,
			"checks that no topic is read twice and no dead-letter topic is read, which would process records repeatedly", checkTopics},
		{"check-cycles", []string{"merge-repartitions", "check-topics"},
			"checks that no source gets results of its own records, unless the program asks for that", checkCycles},
		{"rank", []string{"merge-repartitions"},
			"orders sources and timers for equal times, by the graph of the program and before any pass has added to it", rank},
		{"repartition-sources", []string{"merge-repartitions"},
			"repartitions sources with other partitioners than Kafka's, so that their keys can be tracked", repartitionSources},
		{"track-keys", []string{"repartition-sources"},
			"finds where records of one key can be in several partitions", trackKeys},
		{"insert-repartitions", []string{"track-keys"},
			"repartitions the input of operators by key where records of one key are in several partitions, and tracks the keys again", insertRepartitions},
		{"insert-stages", []string{"insert-repartitions", "check-names", "check-cycles", "rank"},
			"finds the ordered operators, and inserts the topics and copies of tables without which their tasks could not order their input", insertStages},
		{"track-lag", []string{"insert-stages"},
			"finds operators that get records from flushes, whose errors cannot name a source record; a topic between them ends the lag", trackLag},
		{"fuse", []string{"insert-stages"},
			"finds the chains of operators that call each other, which end at topics and stores", fuse},
		{"split", []string{"insert-stages"},
			"splits the graph into sub-topologies at the internal topics", split},
		{"place-stores", []string{"split", "check-names"},
			"assigns the stores to the sub-topologies of their operators and checks their specifications", placeStores},
		{"check-copartitioning", []string{"split"},
			"finds the sources of a sub-topology that one operator by key reads, which must have the same number of partitions", checkCopartitioning},
		{"track-order", []string{"split"},
			"finds the inputs that tasks must merge in order", trackOrder},
		{"track-time", []string{"track-order"},
			"finds the repartition topics that must carry watermarks, for windows or for that order", trackTime},
		{"find-leaders", []string{"track-time"},
			"finds the sources whose time an idle source must follow, because their records wait for its windows and timers", findLeaders},
		{"track-handovers", []string{"find-leaders"},
			"finds the output topics that pass time on to other apps, and adds the watermarks that only they need", trackHandovers},
		{"combine", []string{"track-order"},
			"finds the repartitions whose records can be aggregated before they are written, which excludes those that are sorted", combine},
	}
}

// Run runs the passes and returns all problems. If trace is not nil, Run calls it with the graph
// after each pass.
func Run(g *graph.Graph, trace func(pass string, g *graph.Graph)) []Problem {
	var problems []Problem
	var stopped []string
	for _, p := range Passes() {
		if slices.ContainsFunc(p.After, func(needed string) bool { return slices.Contains(stopped, needed) }) {
			stopped = append(stopped, p.Name)
			continue
		}
		found := p.Run(g)
		if len(found) > 0 {
			stopped = append(stopped, p.Name)
			problems = append(problems, found...)
		}
		if trace != nil {
			trace(p.Name, g)
		}
	}
	return problems
}
