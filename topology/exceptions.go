package topology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/pass"
)

// exceptionsOf lists the reasons why two runs of a compiled program can produce different results. It follows the
// four exceptions in docs/concepts/time.md, and omits those that apply to no operator.
func exceptionsOf(g *graph.Graph) (exceptions []string) {
	var counted, asked, skipped, trusted []string
	skipsUpdates := pass.SkipsUpdates(g)
	for _, n := range g.Order() {
		if n.Origin != n.ID {
			continue
		}
		timedSource := n.Role == prop.Source && n.Timed && !n.TimedForOthers
		if timedSource || len(n.DeadLetters()) > 0 {
			counted = append(counted, n.Name)
		}
		if options := optionsOutsideOfModel(n); len(options) > 0 {
			asked = append(asked, fmt.Sprintf("%s (%s)", n.Name, strings.Join(options, ", ")))
		}
		if skipsUpdates(n) {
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
	add("delayed or redriven records, which the app counts", counted)
	add("nondeterministic features that the program uses", asked)
	add("intermediate table updates in these topics", skipped)
	add("a Merger that depends on order", trusted)
	return exceptions
}

// optionsOutsideOfModel lists the features that make an operator's results depend on more than its input.
func optionsOutsideOfModel(n *graph.Node) []string {
	options := slices.Clone(n.OutsideOfModel)
	add := func(applies bool, option string) {
		if applies {
			options = append(options, option)
		}
	}
	add((n.Clock != prop.NoClock && n.Role != prop.Store) || n.TTL.Wall, "the clock")
	add(n.Calls == prop.ForAnswers, "results of external calls")
	add(n.Calls == prop.GlobalLookup, "a global table")
	add(n.LoadFirst, "LoadFirst")
	add(n.Start == plan.Latest, "StartLatest")
	add(n.Feedback, "Feedback")
	return options
}
