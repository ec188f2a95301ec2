package stream

import (
	"encoding/json"
	"fmt"
	"net/http"
)

// LiveHandler answers a liveness probe, with status 503 if [App.Live] returns an error and 200 otherwise. It reveals no
// data, so it needs no login.
func (a *App) LiveHandler() http.Handler { return probe(a.Live) }

// ReadyHandler answers a readiness probe, with status 503 if [App.Ready] returns an error and 200 otherwise. It reveals no
// data, so it needs no login.
func (a *App) ReadyHandler() http.Handler { return probe(a.Ready) }

// HealthHandler serves [App.Health] as JSON, with status 503 if the App has failed. The response can contain keys and your
// functions' error messages, so put it behind a login or on a private port.
func (a *App) HealthHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		health := a.Health()
		w.Header().Set("Content-Type", "application/json")
		if health.State == Failed {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(health) // fails only if the client has disconnected
	})
}

func probe(check func() error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
}
