package main

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/source/file"
)

// batchTopology reads two files to their end, as fast as it can.
func batchTopology(flightsFile, weatherFile string, partitions int32) *topology.Topology {
	t := topology.New()
	n := topology.Partitions(partitions)
	flights := t.FromSource("schedule", file.CSV[Flight](flightsFile).KeyBy(Flight.key), topology.EventTime(Flight.eventTime), n)
	reports := t.FromSource("reports", file.CSV[Weather](weatherFile).KeyBy(Weather.key), topology.EventTime(Weather.eventTime), n)
	analyze(flights, reports, newOutputs(partitions))
	return t
}

func printers(to outputs) []program.Part {
	return []program.Part{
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
