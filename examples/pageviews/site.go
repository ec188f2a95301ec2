package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
)

//go:embed site.html
var site []byte

// pages lists the site's paths. They all serve the same HTML, and a script picks the text to show.
var pages = []string{"/", "/leat", "/wheel", "/bakery"}

var visitorName = regexp.MustCompile(`^[a-z]{1,20}-[0-9]{1,9}$`)

// serve serves the site.
func (t tables) serve(_ context.Context, r *program.Running) error {
	w := r.App.Writer(activities)
	r.Mux.HandleFunc("GET /", func(out http.ResponseWriter, request *http.Request) {
		if !slices.Contains(pages, request.URL.Path) {
			http.NotFound(out, request)
			return
		}
		out.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = out.Write(site)
	})
	r.Mux.HandleFunc("POST /activity", func(out http.ResponseWriter, request *http.Request) { record(out, request, w) })
	r.Mux.HandleFunc("GET /state", func(out http.ResponseWriter, request *http.Request) {
		s, err := t.state(request.Context(), r.App)
		if err != nil { // for example while the app starts
			http.Error(out, err.Error(), http.StatusServiceUnavailable)
			return
		}
		out.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(out).Encode(s)
	})
	r.Show("\nVisit " + r.URL + " and click around. Ctrl-C stops.")
	return nil
}

// record writes an activity, and responds with 204 once it is on disk.
func record(out http.ResponseWriter, request *http.Request, w *stream.Writer[string, Activity]) {
	var sent struct {
		Visitor string
		Activity
	}
	err := json.NewDecoder(http.MaxBytesReader(out, request.Body, 1000)).Decode(&sent)
	knownKind := sent.Kind == "view" || sent.Kind == "click"
	if err != nil || !visitorName.MatchString(sent.Visitor) || !slices.Contains(pages, sent.Page) || !knownKind {
		http.Error(out, "send a visitor, a page of this site, and the kind view or click", http.StatusBadRequest)
		return
	}
	if err := w.Write(request.Context(), sent.Visitor, sent.Activity); err != nil {
		http.Error(out, err.Error(), http.StatusServiceUnavailable)
		return
	}
	out.WriteHeader(http.StatusNoContent)
}

// state is the last hour's activity, as shown on the site.
type state struct {
	Sessions []visit          `json:"sessions"` // ordered by their end
	Views    map[string]int64 `json:"views"`    // by page
}

type visit struct {
	Visitor string    `json:"visitor"`
	Start   time.Time `json:"start"`
	End     time.Time `json:"end"`
	Open    bool      `json:"open"`
	Session
}

// state queries the tables of the topology.
func (t tables) state(ctx context.Context, app *stream.App) (state, error) {
	s := state{Sessions: []visit{}, Views: map[string]int64{}}
	now := time.Now()
	for e, err := range app.WindowedTable(t.sessions).FetchAll(ctx, now.Add(-keep), now) {
		if err != nil {
			return s, err
		}
		if len(e.Value.Pages) > 0 { // skip the session formed by ticks
			s.Sessions = append(s.Sessions, visit{e.Key.Key, e.Key.StartTime(), e.Key.EndTime(), now.Sub(e.Key.EndTime()) <= gap, e.Value})
		}
	}
	for e, err := range app.WindowedTable(t.views).FetchAll(ctx, now.Add(-keep), now) {
		if err != nil {
			return s, err
		}
		s.Views[e.Key.Key] += e.Value
	}
	return s, nil
}
