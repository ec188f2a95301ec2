package stream

import (
	"encoding/json"
	"net/http"

	"github.com/leatlog/leat/internal/security/httpguard"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// LiveHandler answers a liveness probe, with status 503 if [App.Live] returns an error and 200 otherwise. It reveals no
// data, so it needs no login.
func (a *App) LiveHandler() http.Handler { return httpguard.Probe(a.Live) }

// ReadyHandler answers a readiness probe, with status 503 if [App.Ready] returns an error and 200 otherwise. It reveals no
// data, so it needs no login.
func (a *App) ReadyHandler() http.Handler { return httpguard.Probe(a.Ready) }

// HealthHandler serves [App.Health] as JSON, with status 503 if the App has failed. It shows states, counters, the kinds of
// problems and the names of operators and topics. It leaves out error messages and the problems' details, which can quote
// records, so it needs no login. To serve those too, encode [App.Health] in a handler behind your login.
func (a *App) HealthHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		health := a.Health()
		status.WithholdHealth(&health)
		w.Header().Set("Content-Type", "application/json")
		if health.State == Failed {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(health) // fails only if the client has disconnected
	})
}
