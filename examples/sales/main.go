// Command sales joins two PostgreSQL tables into a third, and keeps it up to date. See docs/guides/postgres.md.
package main

import (
	"math/big"
	"os"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/postgres"
	"github.com/leatlog/leat/topology/source/pgsource"
)

type Customer struct{ Name, City string }

type Order struct {
	CustomerID int64
	Total      *big.Rat
}

type Sale struct {
	OrderID int64 `db:",key"`
	Order
	Customer
}

func sales(url string) *topology.Topology {
	t := topology.New()
	customers := t.TableFromSource("customers", pgsource.Table[int64, Customer](url, "customers"))
	orders := t.TableFromSource("orders", pgsource.Table[int64, Order](url, "orders"))
	joined := orders.JoinForeign("joined", customers,
		func(o Order) int64 { return o.CustomerID },
		func(o Order, c Customer) Sale { return Sale{Order: o, Customer: c} })
	row := func(id int64, s Sale) Sale { return Sale{id, s.Order, s.Customer} }
	joined.ToSink("sales", postgres.Upsert(url, "sales", row, postgres.CreateTable()))
	return t
}

func main() { program.Main("sales", sales(os.Getenv("DATABASE_URL"))) }
