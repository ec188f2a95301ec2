package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

//go:embed page.html
var page []byte

// Board is an airport's departure board.
type Board struct {
	Flights int64       `json:"flights"`
	Latest  []Departure `json:"latest"` // the newest first
}

func (b Board) add(d Departure) Board {
	const lines = 5
	kept := b.Latest[:min(len(b.Latest), lines-1)]
	return Board{Flights: b.Flights + 1, Latest: append([]Departure{d}, kept...)}
}

// tables are what the page shows.
type tables struct {
	totals *topology.WindowedTable[string, int64] // by destination and day
	hourly *topology.WindowedTable[string, int64] // by airport and hour
	boards *topology.Table[string, Board]         // by airport
}

// liveTopology replays the week at the given speed, and adds two tables for the web page.
func liveTopology(speed time.Duration) (*topology.Topology, tables) {
	t := topology.New()
	flights := t.FromSource("schedule", fastForward[Flight]{"data/flights.csv.gz", speed}, topology.EventTime(Flight.eventTime))
	reports := t.FromSource("reports", fastForward[Weather]{"data/weather.csv.gz", speed}, topology.EventTime(Weather.eventTime))
	totals, departures := analyze(flights, reports, newOutputs(1))

	byAirport := departures.GroupByKey()
	hourly := byAirport.Window(topology.Tumbling(time.Hour).Grace(0)).Count("hourly", topology.Retention(week))
	boards := byAirport.Aggregate("boards", Board.add)
	return t, tables{totals, hourly, boards}
}

// serve serves the page, which asks for /state several times a second.
func (t tables) serve(_ context.Context, r *program.Running) error {
	r.Mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write(page) // fails only if the browser has disconnected
	})
	r.Mux.HandleFunc("GET /state", func(w http.ResponseWriter, request *http.Request) {
		s, err := t.query(request.Context(), r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(s)
	})

	text := "\nReplaying New York's flights of January 2013. Ctrl-C stops.\n"
	if r.URL != "" {
		text += "\n  Live results   " + r.URL
	}
	if r.ConsoleURL != "" {
		text += "\n  Console        " + consolePage(r)
	}
	fmt.Fprint(r.Stdout, text, "\n\n")
	return nil
}

// consolePage returns the address at which the console draws the topology, or "" if there is no console.
func consolePage(r *program.Running) string {
	if r.ConsoleURL == "" {
		return ""
	}
	return r.ConsoleURL + "/apps/" + r.Config.AppID
}

// state is the response to GET /state.
type state struct {
	Console string           `json:"console"`
	Time    time.Time        `json:"time,omitzero"` // of the latest departure
	Boards  map[string]Board `json:"boards"`
	Today   map[string]int64 `json:"today"`  // flights by destination
	Hourly  map[int64]int64  `json:"hourly"` // flights by the start of the hour, in Unix milliseconds
}

// query reads the app's tables directly, including the windows that are still open.
func (t tables) query(ctx context.Context, r *program.Running) (state, error) {
	s := state{Console: consolePage(r), Boards: map[string]Board{}, Today: map[string]int64{}, Hourly: map[int64]int64{}}
	for row, err := range r.App.Table(t.boards).All(ctx) {
		if err != nil {
			return s, err
		}
		s.Boards[row.Key] = row.Value
		if latest := row.Value.Latest[0].Flight.Departure; latest.After(s.Time) {
			s.Time = latest
		}
	}
	if len(s.Boards) == 0 {
		return s, nil
	}
	for row, err := range r.App.WindowedTable(t.totals).FetchAll(ctx, s.Time.Truncate(day), s.Time) {
		if err != nil {
			return s, err
		}
		s.Today[row.Key.Key] = row.Value
	}
	for row, err := range r.App.WindowedTable(t.hourly).FetchAll(ctx, s.Time.Add(-2*day), s.Time) {
		if err != nil {
			return s, err
		}
		s.Hourly[row.Key.Window.Start] += row.Value
	}
	return s, nil
}
