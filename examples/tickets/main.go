// Command tickets sells seats, and takes payments for them over HTTP. See README.md.
package main

import (
	"context"
	"os"
	"strings"

	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/personal"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/postgres"
)

func main() {
	program.Main("tickets", shop(os.Getenv("DATABASE_URL")), program.Serve(serve), program.Trace(tracer))
}

func shop(database string) *topology.Topology {
	t := topology.New()
	eventsource.Add(t, customers, addresses, seats, orders)
	if database != "" {
		toRow := func(key string, o Order) Row { return Row{key, o.Customer, o.Seat, o.Status} }
		orders.States("all-orders", t.From(orders.Events())).ToSink("rows", postgres.Upsert(database, "orders", toRow, postgres.CreateTable()))
	}
	return t
}

func serve(ctx context.Context, p *program.Running) error {
	vault, err := personal.OpenVault(ctx, p.Config, "tickets-keys")
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, vault.Close)
	customer := customers.Client(p.Config, p.App)
	order := orders.Client(p.Config, p.App)
	seat := seats.Client(p.Config, p.App)
	context.AfterFunc(ctx, customer.Close)
	context.AfterFunc(ctx, order.Close)
	context.AfterFunc(ctx, seat.Close)

	p.Mux.Handle("PUT /customers/{key}", customer.HandlerFor(func(ctx context.Context, key string, body struct{ Email string }) (any, error) {
		email, err := vault.SealUnique(ctx, key, strings.ToLower(body.Email))
		return Register{email}, err
	}))
	p.Mux.Handle("DELETE /customers/{key}", customer.HandlerFor(func(ctx context.Context, key string, _ struct{}) (any, error) {
		return Leave{}, vault.Erase(ctx, key)
	}))
	p.Mux.Handle("GET /customers/{key}/email", customer.ViewHandler(func(ctx context.Context, c Customer) (any, error) {
		return vault.Open(ctx, c.Email.Data)
	}))
	p.Mux.Handle("GET /customers/{key}", customer.AwaitHandler(Customer.atRest))
	p.Mux.Handle("PUT /orders/{key}", order.Handler[Place]())
	p.Mux.Handle("POST /orders/{key}/pay", order.Handler[Pay]())
	p.Mux.Handle("POST /orders/{key}/cancel", order.Handler[Cancel]())
	p.Mux.Handle("GET /orders/{key}", order.AwaitHandler(Order.atRest))
	p.Mux.Handle("GET /orders/{key}/events", order.EventsHandler())
	p.Mux.Handle("GET /seats/{key}", seat.StateHandler())
	return nil
}
