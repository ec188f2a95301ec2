package pgsource_test

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/pgsource"
)

// This topology counts the unshipped lines of each order. The table's primary key has two columns.
func ExampleTable() {
	type LineKey struct{ OrderID, Number int64 }
	type Line struct {
		Product   string     `db:"sku"`
		ShippedAt *time.Time // can be NULL
	}

	t := topology.New()
	lines := t.TableFromSource("lines", pgsource.Table[LineKey, Line]("postgres://localhost/shop", "order_lines"))
	lines.Filter(func(l Line) bool { return l.ShippedAt == nil }).
		GroupRows("by-order", func(k LineKey, l Line) (int64, string) { return k.OrderID, l.Product }).
		Count("unshipped")

	_, err := t.Build() // the source connects only when the app runs
	fmt.Println(err)
	// Output: <nil>
}

// This topology publishes the rows of an outbox table. The service may delete them as soon as they are committed.
func ExampleInserts() {
	type Event struct {
		OrderID string
		Payload json.RawMessage
	}

	t := topology.New()
	t.FromSource("outbox", pgsource.Inserts[Event]("postgres://localhost/shop", "outbox")).
		SelectKey(func(e Event) string { return e.OrderID }).
		To(topology.NewTopic("order-events", serde.String, serde.JSON[Event]()))

	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
