package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology/rollup"
)

//go:embed page.html
var page []byte

// How many windows per series are shown on the page and in the terminal.
const onPage, inTerminal = 60, 20

// history holds each series' most recent results, oldest first.
type history struct {
	mu     sync.Mutex
	series map[rollup.Labels][]point
}

// point is a time in milliseconds and a value.
type point [2]float64

// follow reads the results of the last hour, and new ones as they come.
func (h *history) follow(ctx context.Context, r *program.Running) error {
	for result, err := range stream.Read(ctx, r.Config, results, stream.Since(time.Now().Add(-time.Hour))) {
		if err != nil {
			return err
		}
		if s := result.Value; !s.Stale {
			h.mu.Lock()
			points := append(h.series[s.Labels], point{float64(s.Time.UnixMilli()), s.Value})
			h.series[s.Labels] = points[max(0, len(points)-onPage):]
			h.mu.Unlock()
		}
	}
	return nil
}

// serve serves the page with the charts.
func (h *history) serve(_ context.Context, r *program.Running) error {
	r.Mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write(page)
	})
	r.Mux.HandleFunc("GET /results", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(h.byText())
	})
	return nil
}

// show draws a table in the terminal every second.
func (h *history) show(ctx context.Context, r *program.Running) error {
	for tick := time.Tick(time.Second); ; {
		r.Show(table(h.byText()) + "\nCharts: " + r.URL + "   Stop: Ctrl-C")
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
	}
}

// byText returns the series keyed by their formatted labels.
func (h *history) byText() map[string][]point {
	h.mu.Lock()
	defer h.mu.Unlock()
	series := map[string][]point{}
	for labels, points := range h.series {
		series[strings.TrimSuffix(labels.String(), "{}")] = points
	}
	return series
}

// table formats one line for each series of two-second windows.
func table(series map[string][]point) string {
	if len(series) == 0 {
		return "\nWaiting for the first window to close.\n"
	}
	text := "\n"
	for _, name := range slices.Sorted(maps.Keys(series)) {
		points := series[name]
		if strings.Contains(name, "2s") {
			text += fmt.Sprintf("%-50s%8s  %s\n", name, short(points[len(points)-1][1]), chart(points[max(0, len(points)-inTerminal):]))
		}
	}
	return text
}

func short(value float64) string {
	if value < 1000 {
		return fmt.Sprintf("%.2f", value)
	}
	return humanize.SIWithDigits(value, 1, "")
}

// chart draws a bar for each value.
func chart(points []point) (line string) {
	highest := 1e-9
	bars := []rune("▁▂▃▄▅▆▇█")
	for _, p := range points {
		highest = max(highest, p[1])
	}
	for _, p := range points {
		line += string(bars[int(p[1]/highest*float64(len(bars)-1))])
	}
	return line
}
