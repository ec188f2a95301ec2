package topology

import (
	"fmt"
	"io"

	"github.com/leatlog/leat/topology/internal/graph"
)

// BuildWithTrace builds t, and writes the graph to w after each compiler pass.
func BuildWithTrace(t *Topology, w io.Writer) (*Plan, error) {
	return t.build(func(pass string, g *graph.Graph) { fmt.Fprintf(w, "after %s:\n%s\n", pass, g) })
}
