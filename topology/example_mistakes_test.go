package topology_test

import (
	"fmt"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Build reports every mistake at once.
func ExampleTopology_Build() {
	t := topology.New()
	orders := t.From(topology.NewTopic("orders", serde.String, serde.JSON[HTTPRequest]()))
	orders.GroupByKey().Count("per user")
	orders.SelectKey(HTTPRequest.RouteName).GroupByKey().Count("per-route")

	_, err := t.Build()
	fmt.Println(err)
	// Output:
	// topology: 2 mistakes in the program:
	// 	example_mistakes_test.go:14: operator "per user": the name of this count has a ' ': use letters, digits, '.', '_' and '-'
	// 	example_mistakes_test.go:15: operator "per-route": it works by key, but "orders.select-key" changed the keys, so a repartition topic is needed before it: Repartition("...")
}
