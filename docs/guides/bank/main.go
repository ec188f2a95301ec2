// Command bank is an event-sourced service for accounts and transfers, with an HTTP API. See README.md.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/personal"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

func bank() *topology.Topology {
	t := topology.New()
	eventsource.Add(t, accounts, transfers)
	return t
}

func main() {
	t := bank()
	program.Main("bank", t, api(t.From(accounts.Events())))
}

// api computes each account's turnover from the events, and returns the HTTP API.
func api(events *topology.Stream[string, eventsource.Event]) program.Part {
	turnover := events.GroupByKey().Aggregate("turnover", Turnover.add)
	return program.Serve(func(ctx context.Context, p *program.Running) error { return serve(ctx, p, p.App.Table(turnover)) })
}

func serve(ctx context.Context, p *program.Running, turnover *stream.View[string, Turnover]) error {
	vault, err := personal.OpenVault(ctx, p.Config, "customer-keys")
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, vault.Close)
	account := accounts.Client(p.Config, p.App)
	transfer := transfers.Client(p.Config, p.App)
	context.AfterFunc(ctx, account.Close)
	context.AfterFunc(ctx, transfer.Close)

	// The client has handlers for the usual requests.
	p.Mux.Handle("GET /accounts/{key}", account.StateHandler())
	p.Mux.Handle("GET /accounts/{key}/events", account.EventsHandler())
	p.Mux.Handle("POST /accounts/{key}/deposit", account.Handler[Deposit]())
	p.Mux.Handle("POST /accounts/{key}/withdraw", account.Handler[Withdraw]())
	p.Mux.Handle("GET /transfers/{key}", transfer.StateHandler())
	p.Mux.Handle("PUT /transfers/{key}", transfer.Handler[Start]())
	p.Mux.Handle("POST /transfers/{key}/approve", transfer.Handler[Approve]())

	p.Mux.Handle("PUT /accounts/{key}", account.HandlerFor(func(ctx context.Context, key string, body struct{ Owner string }) (any, error) {
		owner, err := vault.Seal(ctx, key, body.Owner)
		return Open{owner}, err
	}))
	p.Mux.Handle("DELETE /accounts/{key}/owner", answer(func(r *http.Request) (any, error) {
		return "erased", vault.Erase(r.Context(), r.PathValue("key"))
	}))
	p.Mux.Handle("GET /accounts/{key}/statement", answer(func(r *http.Request) (any, error) {
		return statementOf(r.Context(), account.History(r.Context(), r.PathValue("key"), 0), vault)
	}))
	p.Mux.Handle("GET /accounts/{key}/turnover", answer(func(r *http.Request) (any, error) {
		position, err := stream.ParsePosition(r.FormValue("after"))
		if err != nil {
			return nil, err
		}
		total, _, err := turnover.Get(r.Context(), r.PathValue("key"), stream.After(position))
		return total, err
	}))

	go func() {
		if p.AwaitReady(ctx) == nil {
			fmt.Fprintln(p.Stdout, "The bank is open at", p.URL)
		}
	}()
	return nil
}

// answer returns a handler that responds with f's result as JSON.
func answer(f func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if result, err := f(r); err != nil {
			eventsource.WriteError(w, err)
		} else {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(result) // fails only if the client has disconnected
		}
	}
}
