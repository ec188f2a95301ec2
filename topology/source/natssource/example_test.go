package natssource_test

import (
	"fmt"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/natssource"
)

func ExampleStream() {
	type Order struct{ Customer string }
	t := topology.New()
	orders := t.FromSource("orders", natssource.Stream("nats://127.0.0.1:4222", "ORDERS", serde.JSON[Order]()))
	orders.GroupByKey().Count("orders-per-subject")

	_, err := t.Build() // the source connects when the app starts
	fmt.Println(err)
	// Output: <nil>
}
