// Command orders removes duplicate orders, holds each order until its customer is known, and sets invalid orders
// aside. See README.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

var (
	customers  = topology.NewTopic("customers", serde.String, serde.JSON[Customer](), topology.Compacted())
	deliveries = topology.NewTopic("deliveries", serde.String, serde.JSON[Delivery]())
	unmatched  = topology.NewTopic("unmatched-orders", serde.String, serde.JSON[Order]())
	invalid    = topology.NewTopic("invalid-orders", serde.String, serde.String, topology.Retention(topology.Unlimited))
)

// euros maps each currency to its value in euros.
var euros = map[string]float64{"EUR": 1, "USD": 0.9}

// parse turns a line into an order, keyed by order number.
func parse(r *topology.Record[string, string]) (number string, o Order, err error) {
	var amount float64
	var currency string
	if _, err := fmt.Sscan(r.Value, &o.Number, &o.Customer, &amount, &currency); err != nil {
		return "", o, errors.New("an order is NUMBER CUSTOMER AMOUNT CURRENCY")
	}
	if euros[currency] == 0 {
		return "", o, fmt.Errorf("unknown currency %s", currency)
	}
	o.Euros = amount * euros[currency]
	return o.Number, o, nil
}

func deliver() *topology.Topology {
	t := topology.New()
	orders := t.FromSource("orders", file.Lines(file.Stdin)) // lines such as "17 ann 20 EUR"
	// Dead letters record the operator's name, so that a redrive can send them back to it.
	joined, unknown := orders.
		MapRecord(parse, topology.Named("parse"), topology.OnError(topology.DeadLetter(invalid.Name))).
		Repartition("by-number").Distinct("seen-orders", 24*time.Hour).
		SelectKey(func(o Order) string { return o.Customer }).Repartition("by-customer").
		JoinTableWithin("waiting-orders", t.From(customers).ToTable("customers"), time.Minute, func(o Order, c Customer) Delivery { return Delivery{o, c} })
	joined.Expect(topology.MatchedAtLeast(0.9)).To(deliveries) // alerts if more than a tenth of the orders have no customer
	unknown.To(unmatched)
	return t
}

// addCustomers writes sample customers. A real app might read them from a database.
func addCustomers(ctx context.Context, r *program.Running) error {
	return r.App.Writer(customers).WriteRecords(ctx,
		&topology.Record[string, Customer]{Key: "ann", Value: Customer{"Ann Lee", "Oslo"}},
		&topology.Record[string, Customer]{Key: "bob", Value: Customer{"Bob Ray", "Rome"}})
}

func main() {
	program.Main("orders", deliver(), program.Go(addCustomers),
		program.PrintFunc(deliveries, func(r *topology.Record[string, Delivery]) string {
			return fmt.Sprintf("Order %s: %.2f EUR, to %s in %s", r.Value.Order.Number, r.Value.Order.Euros, r.Value.To.Name, r.Value.To.City)
		}),
		program.PrintFunc(unmatched, func(r *topology.Record[string, Order]) string {
			return fmt.Sprintf("Order %s: unknown customer %s", r.Value.Number, r.Key)
		}),
		program.PrintFunc(invalid, func(r *topology.Record[string, string]) string {
			return fmt.Sprintf("Invalid: %q: %s", r.Value, r.Header(topology.HeaderError))
		}))
}
