package topology

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// names hands out the default names of a topology's operators.
//
// A default name extends the name of the operator's input, as in "orders.filter.map-values". In a chain of 2,000 operators,
// the last name would have 22 kB, and the app's description 44 MB. But dead letters refer to operators by name, so a program
// that can run with its full names must keep them. Names are therefore abbreviated only if they alone would exceed
// [plan.MaxManifestBytes].
type names struct {
	taken map[string]bool
	// suffixes has, for a name that is taken, the lowest numeric suffix that may be free.
	suffixes map[string]int
	// afterTopic lists the sources that are named after a topic.
	afterTopic map[string][]*graph.Node
	// described is the size of the names in the app's description, where each operator also names its inputs.
	described int
}

// longestFullName is the length in bytes above which a default name is abbreviated, once any are.
const longestFullName = 80

func newNames() *names {
	return &names{taken: map[string]bool{}, suffixes: map[string]int{}, afterTopic: map[string][]*graph.Node{}}
}

func (all *names) areAbbreviated() bool { return all.described > plan.MaxManifestBytes }

// add notes the name of a node that has just been added to g. It may rename any node with a default name.
func (all *names) add(g *graph.Graph, n *graph.Node) {
	if n.Durable {
		// Users often name a table after its topic. That is also the source's default name, so rename the source.
		for _, source := range all.afterTopic[n.Name] {
			all.rename(source, source.Topic+".from")
		}
		delete(all.afterTopic, n.Name)
	}
	all.taken[n.Name] = true
	if n.Role == prop.Source && n.Name == n.Topic {
		all.afterTopic[n.Name] = append(all.afterTopic[n.Name], n)
	}
	if all.areAbbreviated() {
		return
	}
	all.described += len(n.Name)
	for _, input := range n.Inputs {
		all.described += len(g.Nodes[input].Name)
	}
	if all.areAbbreviated() {
		all.abbreviateAll(g)
	}
}

func (all *names) abbreviateAll(g *graph.Graph) {
	for _, n := range g.Nodes {
		isDefault := !n.Named && !n.Durable && n.Role != prop.Source
		if isDefault && len(n.Name) > longestFullName {
			all.rename(n, n.Name)
		}
	}
}

func (all *names) rename(n *graph.Node, name string) {
	n.Name = all.unused(name)
	all.taken[n.Name] = true
}

// unused returns an unused name that is based on the given one.
func (all *names) unused(name string) string {
	if all.areAbbreviated() && len(name) > longestFullName {
		name = abbreviate(name)
	}
	candidate := name
	for suffix := max(2, all.suffixes[name]); all.taken[candidate]; suffix++ {
		all.suffixes[name] = suffix
		candidate = fmt.Sprintf("%s-%d", name, suffix)
	}
	return candidate
}

// abbreviate replaces the middle of a name by a hash, as in "orders.5f0c9a12be77.map-values".
func abbreviate(name string) string {
	first, _, _ := strings.Cut(name, ".")
	_, last, _ := strings.CutLast(name, ".")
	hash := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s.%x.%s", first, hash[:6], last)
}
