package topology

import "github.com/leatlog/leat/internal/plan"

// Plan is a compiled topology. Pass it to stream.New to run it. A plan is immutable and safe for concurrent use.
type Plan struct{ sealedPlan }

// sealedPlan keeps Plan's embedded field unexported.
type sealedPlan = plan.Sealed

// Describe returns the plan as text. For each sub-topology, it lists the topics read and written, followed by the
// operators in processing order:
//
//	sub-topology 0: reads orders; writes by-user (repartition)
//	  from            orders               topic orders
//	    group-by      by-user              <- orders
//	    repartition   by-user.repartition  <- by-user; topic by-user; write
//
// An indented operator is called directly by the one above it. Internal topics appear under their operator's name,
// because the app's ID isn't known yet. If two runs of the program can produce different results, the text ends with
// the reasons. docs/concepts/time.md explains them.
func (p *Plan) Describe() string { return plan.Open(p).Describe() }

// DOT returns the plan as a graph for Graphviz. Boxes are sub-topologies, cylinders are topics and folders
// are stores.
//
//	go run . | dot -Tsvg > topology.svg
func (p *Plan) DOT() string { return plan.Open(p).DOT() }

// Mermaid returns the plan as a flowchart for Mermaid, which many Markdown viewers can draw. Boxes are
// sub-topologies, cylinders are topics and boxes with double edges are stores. Dotted arrows lead to stores
// and dead-letter topics.
func (p *Plan) Mermaid() string { return plan.Open(p).Mermaid() }

// MarshalJSON implements json.Marshaler. The result has the same contents as [Plan.Describe]. Lists are never null.
func (p *Plan) MarshalJSON() ([]byte, error) { return plan.Open(p).MarshalJSON() }
