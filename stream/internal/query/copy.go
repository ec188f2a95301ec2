package query

import (
	"errors"
	"net/http"
	"time"

	"github.com/leatlog/leat/stream/internal/entity/rescue"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// ServesKeys reports whether an export could fetch a lost vault's keys from this process.
func (q *Service) ServesKeys() bool { return q.isPrivate && !q.withholdsRecords() }

// serveCopy sends what the process holds of a lost topic, which may be nothing.
func (q *Service) serveCopy(w http.ResponseWriter, r *http.Request) {
	topic := r.URL.Query().Get("topic")
	held := q.cfg.CopyOf(r.Context(), topic)
	w.Header()[rescue.LostHeader] = held.Lost
	w.Header().Set(status.PortHeader, "1")
	if held.Write == nil {
		return
	}
	if held.IsSecret && !q.ServesKeys() {
		q.refuse(w, http.StatusForbidden, "withheld", "a query port that is open to other machines never serves a vault's keys: "+
			"only a call of personal.Export inside the process can reach them")
		return
	}
	q.cfg.Monitor.Log.Info().Str("topic", topic).Str("to", r.RemoteAddr).Msg("sending the copy of a lost topic")
	w.Header().Set("Content-Type", "application/jsonl")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	response := http.NewResponseController(w)
	err := errors.Join(response.SetReadDeadline(time.Time{}), response.SetWriteDeadline(time.Time{})) // a copy can be large
	if err = errors.Join(err, held.Write(w), response.Flush()); err != nil {
		q.cfg.Monitor.Log.Error().Err(err).Str("topic", topic).Msg("sending the copy of a lost topic failed")
		panic(http.ErrAbortHandler) // breaks the connection, so that the copy doesn't look complete
	}
}
