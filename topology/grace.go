package topology

import (
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// defaultGrace covers the disorder that ordinary producers put into a partition. docs/concepts/time.md has the measurements.
const defaultGrace = 10 * time.Second

// gracePeriod is the grace period of a window or a stream join. The zero value leaves the choice to Leat.
type gracePeriod struct {
	length time.Duration
	// isChosen is set if the length comes from a call to Grace.
	isChosen bool
}

func chosenGrace(length time.Duration) gracePeriod {
	return gracePeriod{length: length, isChosen: true}
}

// orDefaultFor returns the grace period for an operator with the given inputs. By default, the operator waits for stragglers only
// if there can be any.
func (g gracePeriod) orDefaultFor(inputs ...flow) gracePeriod {
	if g.isChosen {
		return g
	}
	for _, in := range inputs {
		if in.t.upstream.canBeLate(in.node) {
			return gracePeriod{length: defaultGrace}
		}
	}
	return gracePeriod{}
}

// complaint returns what is wrong with the grace period, or "".
func (g gracePeriod) complaint() string {
	if g.length < 0 || g.length%time.Millisecond != 0 {
		return fmt.Sprintf("the grace is %v: it must be whole milliseconds, and not negative", g.length)
	}
	return ""
}

// canBeLate reports whether a node can emit a record that no window or stream join has judged yet. Those operators drop the
// stragglers themselves, and everything downstream waits for their results. of answers the question for other nodes.
func canBeLate(g *graph.Graph, id int, of func(int) bool) bool {
	switch n := g.Nodes[id]; {
	case n.Role == prop.Source || n.Role == prop.LateOutput:
		return true
	case n.Past == prop.InWindows:
		return false
	}
	return slices.ContainsFunc(g.TimeInputs(id), of)
}
