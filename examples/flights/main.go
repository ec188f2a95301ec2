// Command flights replays real flights and weather reports of 2013. See README.md.
package main

import (
	"flag"
	"fmt"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

var (
	flightsFile = flag.String("flights", "examples/flights/data/flights.csv.gz", "`FILE` with flights, sorted by time")
	weatherFile = flag.String("weather", "examples/flights/data/weather.csv.gz", "`FILE` with weather reports, sorted by time")
	all         = flag.Bool("all", false, "print all results, and not only the top destinations")
)

func main() {
	program.ParseFlags()
	to := newTopics(4)
	program.Main("flights", flightsTopology(to), parts(to)...)
}

func parts(to topics) []program.Part {
	return []program.Part{
		program.LoadCSV(to.flights, flightsFile, func(f Flight) string { return f.Number }),
		program.LoadCSV(to.weather, weatherFile, func(w Weather) string { return w.Origin }),
		program.PrintFunc(to.top, topLine),
		program.PrintFunc(to.totals, totalLine),
		program.PrintFunc(to.departures, flightLine),
		program.PrintFunc(to.sessions, sessionLine),
	}
}

func topLine(r *topology.Record[topology.Window, []Total]) string {
	line := "top " + date(r.Key.Start)
	for _, t := range r.Value {
		line += fmt.Sprintf(" %s:%d", t.Key, t.Value)
	}
	return line
}

func totalLine(r *topology.Record[topology.WindowedKey[string], int64]) string {
	return detail("total %s %s %d", date(r.Key.Window.Start), r.Key.Key, r.Value)
}

func flightLine(r *topology.Record[string, Departure]) string {
	f := r.Value.Flight
	weather := "unknown"
	if w := r.Value.Weather; w != nil {
		weather = fmt.Sprintf("%s %.2f", iso(w.Time.UnixMilli()), w.Rain)
	}
	return detail("flight %s %s %s %s", iso(f.Departure.UnixMilli()), f.Number, f.Origin, weather)
}

func sessionLine(r *topology.Record[topology.WindowedKey[string], int64]) string {
	return detail("session %s %s %s %d", r.Key.Key, iso(r.Key.Window.Start), iso(r.Key.Window.End), r.Value)
}

// detail returns a line that only --all prints.
func detail(format string, arguments ...any) string {
	if !*all {
		return ""
	}
	return fmt.Sprintf(format, arguments...)
}

func iso(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
