package eventsource_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

func ExampleEntity_Call() {
	type Order struct{ Status string }

	// chargeCard stands in for a payment service client.
	errDeclined := errors.New("the card was declined")
	chargeCard := func(_ context.Context, _, card string) (Receipt, error) {
		if card != "4242" {
			return Receipt{}, errDeclined
		}
		return Receipt{17}, nil
	}

	charge := func(ctx context.Context, r eventsource.Request[Charge]) (Receipt, error) {
		receipt, err := chargeCard(ctx, r.ID, r.Data.Card)
		if errors.Is(err, errDeclined) {
			err = eventsource.Reject(err)
		}
		return receipt, err
	}

	orders := eventsource.New[Order]("orders").
		Command(func(_ Order, d *eventsource.Decision, c Pay) error {
			d.Call(Charge(c))
			return d.Record(Became{"paying"})
		}).
		Call(charge, func(_ Order, d *eventsource.Decision, r eventsource.Result[Charge, Receipt]) error {
			if r.Err != nil {
				return d.Record(Became{r.Err.Error()})
			}
			return d.Record(Became{fmt.Sprint("paid with receipt ", r.Value.Number)})
		}, eventsource.AttemptTimeout(5*time.Second)).
		Event(func(_ Order, e Became) Order { return Order(e) })

	t := topology.New()
	eventsource.Add(t, orders)
	run(t, func(ctx context.Context, p *program.Running) error {
		client := orders.Client(p.Config, p.App)
		defer client.Close()
		for _, card := range []string{"4242", "0000"} {
			if _, err := client.Send(ctx, "order-"+card, Pay{card}); err != nil {
				return err
			}
			order, _, err := client.Await(ctx, "order-"+card, func(o Order) bool { return o.Status != "paying" })
			fmt.Println(order.Status, err)
		}
		return nil
	})
	// Output:
	// paid with receipt 17 <nil>
	// the card was declined <nil>
}
