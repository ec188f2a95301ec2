package debezium_test

import (
	"fmt"
	"math/big"
	"os"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/debezium"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/postgres"
)

type Customer struct {
	Name string
	City *string // can be NULL
}

type Order struct {
	CustomerID int64
	Total      *big.Rat // numeric
	PlacedAt   time.Time
}

var (
	customers = debezium.Topic[int64, Customer]("shop.public.customers")
	orders    = debezium.Topic[int64, Order]("shop.public.orders")
)

type Sale struct {
	Order
	Customer
}

func sales(t *topology.Topology) *topology.Table[int64, Sale] {
	customerByID := t.From(customers).ToTable("customers")
	orderByID := t.From(orders).ToTable("orders")
	return orderByID.JoinForeign("sales", customerByID,
		func(o *Order) int64 { return o.CustomerID },
		func(o *Order, c *Customer) Sale { return Sale{*o, *c} })
}

func salesTable(url string) sink.Target[int64, Sale] {
	type row struct {
		OrderID int64 `db:",key"`
		Sale
	}
	return postgres.Upsert(url, "sales", func(id int64, s Sale) row { return row{id, s} }, postgres.CreateTable())
}

// This program keeps a sales table in sync with the join of the orders and customers tables.
func Example() {
	t := topology.New()
	sales(t).ToSink("report", salesTable(os.Getenv("DATABASE_URL")))
	program.Main("sales", t)
}

func TestSales(t *testing.T) {
	top := topology.New()
	out := topology.NewTopic("sales", serde.Int64, serde.JSON[Sale]())
	sales(top).To(out)
	d := streamtest.New(t, top)
	d.Input(customers).Send(7, &Customer{Name: "Ada"}, d.Now())
	d.Input(orders).Send(1, &Order{CustomerID: 7, Total: big.NewRat(25, 2)}, d.Now())
	d.Input(orders).Send(1, nil, d.Now()) // DELETE
	if got := d.Output(out).Read(); len(got) != 2 || got[0].Value.Name != "Ada" || !got[1].Null {
		t.Errorf("the changes of the sales are %v", got)
	}
}

// In a test, send rows to the topic directly. A nil row stands for a DELETE.
func ExampleTopic() {
	names := topology.NewTopic("names", serde.Int64, serde.String)
	top := topology.New()
	top.From(customers).ToTable("customers").MapValues(func(c *Customer) string { return c.Name }).To(names)

	d := streamtest.New(new(testing.T), top) // in a test, pass its t
	d.Input(customers).Send(7, &Customer{Name: "Ada"}, d.Now())
	d.Input(customers).Send(7, nil, d.Now())
	for _, r := range d.Output(names).Read() {
		fmt.Printf("%d %q deleted=%t\n", r.Key, r.Value, r.Null)
	}
	// Output:
	// 7 "Ada" deleted=false
	// 7 "" deleted=true
}
