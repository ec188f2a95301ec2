package main

import (
	"context"
	"fmt"
	"net/http"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

// serve adds an HTTP endpoint that reports a shop's revenue.
func serve(totals *topology.Table[string, int]) program.Part {
	return program.Serve(func(_ context.Context, r *program.Running) error {
		r.Mux.HandleFunc("GET /revenue/{shop}", func(w http.ResponseWriter, req *http.Request) {
			cents, found, err := r.App.Table(totals).Get(req.Context(), req.PathValue("shop"))
			switch {
			case err != nil:
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			case !found:
				http.NotFound(w, req)
			default:
				fmt.Fprintln(w, cents)
			}
		})
		return nil
	})
}
