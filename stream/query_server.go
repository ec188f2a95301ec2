package stream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/leatlog/leat/internal/app/status"
)

const (
	// maxQueryBytes limits a request. Keys can be as large as in records.
	maxQueryBytes = 8 << 20
	// stopQueries is the time that open queries have when the App ends.
	stopQueries = time.Second
)

// rowsPath is the path for queries of other processes. Package status has the other paths.
const rowsPath = "/rows"

// queryServer answers queries of other processes and reports the health of this one.
type queryServer struct {
	app    *App
	http   http.Server
	served chan struct{} // closed when the server has ended
}

// queryReasons contains the errors that a response can name.
var queryReasons = []struct {
	reason string
	err    error
	code   int
}{
	{"not-running", ErrNotRunning, http.StatusServiceUnavailable},
	{"no-store", ErrNoStore, http.StatusNotFound},
	{"not-owner", ErrNotOwner, http.StatusMisdirectedRequest},
	{"restoring", ErrRestoring, http.StatusServiceUnavailable},
	{"unreachable", ErrUnreachable, http.StatusBadGateway},
	{"invalid", errParameter, http.StatusBadRequest},
	{"stale", ErrStale, http.StatusServiceUnavailable},
}

// listenForQueries starts the query port unless it is off.
func (a *App) listenForQueries(context.Context) error {
	listener, err := a.openQueryPort()
	if listener == nil {
		return err
	}
	a.queryAddress = cmp.Or(a.cfg.QueryAdvertise, listener.Addr().String())
	s := &queryServer{app: a, served: make(chan struct{})}
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+rowsPath, s.rows)
	mux.HandleFunc("GET "+status.HealthPath, s.health)
	mux.HandleFunc("GET "+status.StatusPath, s.status)
	mux.HandleFunc("GET "+status.SamplesPath, s.samples)
	mux.HandleFunc("GET "+status.StorePath, s.store)
	s.http = http.Server{
		Handler: s.guard(mux), ErrorLog: log.New(s, "", 0), MaxHeaderBytes: 16 << 10,
		ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 30 * time.Second, WriteTimeout: time.Minute, IdleTimeout: time.Minute,
	}
	go func() {
		defer close(s.served)
		if err := s.http.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			a.log.Warn().Err(err).Msg("the query endpoint has ended; other processes cannot query the stores of this one")
		}
	}()
	a.atEnd(s.close)
	a.log.Info().Str("address", a.queryAddress).Msg("answering queries")
	return nil
}

// QueryAddress returns the address, HOST:PORT, of the query endpoint. It is "" if the App does not run or has no
// such endpoint, see Config.QueryListen.
func (a *App) QueryAddress() string {
	if a.queries.Load() == nil {
		return ""
	}
	return a.queryAddress
}

// close stops the endpoint.
func (s *queryServer) close() {
	ctx, cancel := context.WithTimeout(context.Background(), stopQueries)
	defer cancel()
	if err := s.http.Shutdown(ctx); err != nil {
		_ = s.http.Close() // open queries fail
	}
	<-s.served
}

// rows answers a pageRequest with a page or with a redirect to the owner of the task.
func (s *queryServer) rows(w http.ResponseWriter, r *http.Request) {
	var req pageRequest
	if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
		http.Error(w, fmt.Sprintf("invalid query: %v", err), http.StatusBadRequest)
		return
	}
	p, err := page{}, error(ErrNotRunning)
	if q := s.app.queries.Load(); q != nil {
		p, err = q.local(req)
	}
	if req.App != s.app.cfg.AppID {
		err = fmt.Errorf("%w: the address belongs to app %q, not to app %q", ErrNoStore, s.app.cfg.AppID, req.App)
	}
	var elsewhere *NotOwnerError
	switch {
	case err == nil:
		s.answer(w, http.StatusOK, p)
	case errors.As(err, &elsewhere) && elsewhere.Address != "":
		http.Redirect(w, r, "//"+elsewhere.Address+rowsPath, http.StatusTemporaryRedirect) // with the same scheme
	default:
		s.fail(w, err)
	}
}

// fail answers with an error.
func (s *queryServer) fail(w http.ResponseWriter, err error) {
	for _, known := range queryReasons {
		if errors.Is(err, known.err) {
			s.refuse(w, known.code, known.reason, err.Error())
			return
		}
	}
	if !errors.Is(err, context.Canceled) {
		s.app.log.Warn().Err(err).Msg("a query has failed")
	}
	s.refuse(w, http.StatusInternalServerError, "", err.Error())
}

func (s *queryServer) refuse(w http.ResponseWriter, code int, reason, message string) {
	s.answer(w, code, status.Error{Reason: reason, Message: message})
}

// health answers with the Health of the App. The status is 503 if the App has stopped or is stopping.
func (s *queryServer) health(w http.ResponseWriter, _ *http.Request) {
	h := s.app.Health()
	if s.app.cfg.withholdsRecords() {
		h.withhold()
	}
	code := http.StatusOK
	if h.State >= Stopping {
		code = http.StatusServiceUnavailable
	}
	s.answer(w, code, h)
}

func (s *queryServer) answer(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set(status.PortHeader, "1")
	w.WriteHeader(code)
	if err := json.NewEncoder(w).Encode(body); err != nil {
		s.app.log.Debug().Err(err).Msg("answering a query failed")
	}
}
