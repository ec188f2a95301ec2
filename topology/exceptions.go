package topology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/pass"
)

// exceptionsOf returns the ways in which two runs of a compiled program can differ. docs/concepts/time.md has the same four, in the
// same order. Those that concern no operator are left out.
func exceptionsOf(g *graph.Graph) (exceptions []string) {
	var counted, asked, skipped, trusted []string
	for _, id := range g.Order() {
		n := g.Nodes[id]
		if n.Origin != id {
			continue
		}
		timedSource := n.Role == prop.Source && n.Timed && !n.TimedForOthers
		if timedSource || len(n.DeadLetters()) > 0 {
			counted = append(counted, n.Name)
		}
		if options := optionsOutsideOfModel(n); len(options) > 0 {
			asked = append(asked, fmt.Sprintf("%s (%s)", n.Name, strings.Join(options, ", ")))
		}
		if pass.SkipsUpdates(g, n) {
			skipped = append(skipped, n.Topic)
		}
		if n.HasMerger {
			trusted = append(trusted, n.Name)
		}
	}
	add := func(exception string, names []string) {
		if len(names) > 0 {
			exceptions = append(exceptions, exception+": "+strings.Join(slices.Compact(names), ", "))
		}
	}
	add("records that are counted because they miss their turn", counted)
	add("what the program asks for", asked)
	add("intermediate updates of the tables that are written to", skipped)
	add("a Merger that depends on order", trusted)
	return exceptions
}

// optionsOutsideOfModel returns what an operator uses although the input does not determine it.
func optionsOutsideOfModel(n *graph.Node) []string {
	options := slices.Clone(n.OutsideOfModel)
	add := func(applies bool, option string) {
		if applies {
			options = append(options, option)
		}
	}
	add((n.Clock != prop.NoClock && n.Role != prop.Store) || n.TTL.Wall, "the clock")
	add(n.Calls == prop.ForAnswers, "answers of calls")
	add(n.Calls == prop.GlobalLookup, "a global table")
	add(n.LoadFirst, "LoadFirst")
	add(n.Latest, "StartLatest")
	add(n.Feedback, "Feedback")
	return options
}
