package graph

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// Topics indexes the sources and sinks of a graph by topic. It omits the sinks that call another system.
type Topics struct{ sources, sinks map[string][]*Node }

// Topics returns an index of the graph's current sources and sinks.
func (g *Graph) Topics() Topics {
	t := Topics{map[string][]*Node{}, map[string][]*Node{}}
	for _, n := range g.Nodes {
		if n.Role == prop.Source {
			t.sources[n.Topic] = append(t.sources[n.Topic], n)
		} else if n.writesTopic() {
			t.sinks[n.Topic] = append(t.sinks[n.Topic], n)
		}
	}
	return t
}

func (n *Node) writesTopic() bool { return n.Role == prop.Sink && n.Calls == prop.NoCalls }

// Feeding returns the sinks that write the topic of a source. It returns nil for a Feedback source, and for any other node.
func (t Topics) Feeding(source *Node) []*Node {
	if source.Role != prop.Source || source.Feedback {
		return nil
	}
	return slices.Clip(t.sinks[source.Topic])
}

// IsRead reports whether n is a sink whose topic the program reads.
func (t Topics) IsRead(n *Node) bool { return n.writesTopic() && len(t.sources[n.Topic]) > 0 }
