package topology

import "github.com/leatlog/leat/internal/engine/plan"

// Plan is a compiled topology. Pass it to stream.New to run it. A plan is immutable and safe for concurrent use.
type Plan struct{ sealedPlan }

// sealedPlan gives the embedded field a name that is not exported.
type sealedPlan = plan.Sealed

// Describe returns the plan as text. Each sub-topology has the topics that it reads and writes, and its
// operators in the order of the records. An operator is indented if the one above calls it directly.
// Internal topics have the name of their operator, because the id of the app is not known. The text ends with the ways in which
// two runs of this program can differ, if there are any. docs/concepts/time.md explains them.
//
//	sub-topology 0: reads orders; writes by-user (repartition)
//	  from            orders               topic orders
//	    group-by      by-user              <- orders
//	    repartition   by-user.repartition  <- by-user; topic by-user; write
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
