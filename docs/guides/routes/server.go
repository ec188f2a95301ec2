package main

import (
	"context"
	"encoding/json"
	"html/template"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/leatlog/leat/stream"
)

// server is the web server whose requests are measured.
type server struct {
	mux    *http.ServeMux
	events *stream.Writer[string, Request]
	stats  *stream.WindowView[string, Stats]
}

// handle adds a route whose requests are measured.
func (s server) handle(route string, h http.HandlerFunc) {
	s.mux.HandleFunc(route, func(w http.ResponseWriter, r *http.Request) {
		start := time.Now()
		answer := &answer{w, http.StatusOK}
		h(answer, r)
		event := Request{answer.status, time.Since(start)}
		go func() { // don't make the client wait for the write
			if err := s.events.Write(context.WithoutCancel(r.Context()), route, event); err != nil {
				slog.Error("could not record a request", "route", route, "error", err)
			}
		}()
	})
}

// answer remembers the status of a response.
type answer struct {
	http.ResponseWriter
	status int
}

func (a *answer) WriteHeader(status int) {
	a.status = status
	a.ResponseWriter.WriteHeader(status)
}

// work is a slow handler that occasionally fails.
func work(w http.ResponseWriter, _ *http.Request) {
	time.Sleep(rand.N(200 * time.Millisecond))
	if rand.IntN(10) == 0 {
		http.Error(w, "try again", http.StatusInternalServerError)
	}
}

// rows returns the stats for the last ten minutes, newest first.
func (s server) rows(ctx context.Context) ([]row, error) {
	rows := []row{}
	now := time.Now()
	for e, err := range s.stats.FetchAll(ctx, now.Add(-10*time.Minute), now, stream.Reverse()) {
		if err != nil {
			return nil, err // for example while the service starts
		}
		rows = append(rows, newRow(e.Key, e.Value))
	}
	return rows, nil
}

func (s server) json(w http.ResponseWriter, r *http.Request) {
	rows, err := s.rows(r.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(rows) // fails if the client has gone
}

var page = template.Must(template.New("").Parse(`<!doctype html><meta http-equiv="refresh" content="2"><title>routes</title>
<style>body { font: 16px sans-serif; margin: 2em } td, th { padding: .2em 1em; text-align: right }</style>
<table><tr><th>minute<th>route<th>requests<th>errors<th>99% within</tr>
{{range .}}<tr><td>{{.Minute.Local.Format "15:04"}}<td>{{.Route}}<td>{{.Requests}}<td>{{.Errors}}<td>{{.P99}} ms</tr>
{{end}}</table><p><a href="/work">Do some work</a>, <a href="/stats">JSON</a>, <a href="/admin/leat/">console</a>`))

func (s server) page(w http.ResponseWriter, r *http.Request) {
	rows, err := s.rows(r.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_ = page.Execute(w, rows) // fails if the client has gone
}
