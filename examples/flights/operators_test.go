package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

// windowResults receives the results of the joins of windows, keyed by the join, the destination and the window.
var windowResults = topology.NewTopic("window-results", serde.String, serde.String, topology.Retention(topology.Unlimited))

// furtherOperators uses the joins and table aggregates that the example itself doesn't need. Its input is keyed by aircraft.
func furtherOperators(flights *topology.Stream[string, Flight]) {
	final := topology.OnWindowClose()
	carrier := func(code string) func(Flight) bool {
		return func(f Flight) bool { return strings.HasPrefix(f.Number, code) }
	}
	dest := func(f Flight) string { return f.Dest }
	count := func(name string, s *topology.Stream[string, Flight], w topology.Windows) *topology.WindowedTable[string, int64] {
		return s.GroupBy(name+"-by-dest", dest).Window(w).Count(name, final)
	}
	writeWindows := func(name string, t *topology.WindowedTable[string, string]) {
		t.Stream().Map(func(k topology.WindowedKey[string], counts string) (string, string) {
			return strings.Join([]string{name, k.Key, iso(k.Start), iso(k.End)}, " "), counts
		}).To(windowResults)
	}
	days := topology.Days(time.UTC).Grace(0)
	writeWindows("share", count("all", flights, days).LeftJoin("shares", count("united", flights.Filter(carrier("UA")), days.Grace(time.Hour)),
		func(all, united int64, _ bool) string { return fmt.Sprint(all, united) }))
	halfDays := topology.Hopping(12*time.Hour, 6*time.Hour).Grace(0)
	writeWindows("rivals", count("delta", flights.Filter(carrier("DL")), halfDays).OuterJoin("rivals", count("american", flights.Filter(carrier("AA")), halfDays),
		func(delta int64, _ bool, american int64, _ bool) string { return fmt.Sprint(delta, american) }))

	// Each aircraft belongs to the destination of its latest flight, and leaves the table while that flight is from LaGuardia.
	aircraft := flights.Filter(func(f Flight) bool { return f.Aircraft != "" }).ToTable("latest-flights").
		Filter(func(f Flight) bool { return f.Origin != "LGA" })
	departure := func(f Flight) int64 { return f.Departure.Unix() }
	byDest := aircraft.GroupBy("aircraft-by-dest", dest).DropEmpty()
	counts := byDest.Count("count")
	writeRows("count", counts)
	writeRows("sum", byDest.Sum("sum", departure))
	writeRows("min", byDest.Min("min", departure))
	writeRows("max", byDest.Max("max", departure))

	unlessUnited := func(f Flight) (string, bool) { return f.Dest, !carrier("UA")(f) }
	writeRows("neighbors", aircraft.LeftJoinOptionalForeign("neighbors", counts, unlessUnited, func(_ Flight, n int64, _ bool) int64 { return n }))
}

// rowsTopic receives the updates of a table.
func rowsTopic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String, topology.Compacted())
}

func writeRows(name string, t *topology.Table[string, int64]) {
	t.MapValues(func(n int64) string { return fmt.Sprint(n) }).To(rowsTopic(name))
}

var furtherTables = []string{"count", "sum", "min", "max", "neighbors"}

func windowLine(r *topology.Record[string, string]) string { return r.Key + " " + r.Value }

// rowLine returns a function that formats a table's rows. A deleted row has no line.
func rowLine(table string) func(*topology.Record[string, string]) string {
	return func(r *topology.Record[string, string]) string {
		if !r.HasValue() {
			return ""
		}
		return table + " " + r.Key + " " + r.Value
	}
}

// furtherProgram prints a line for each window result and for each final row of a table.
func furtherProgram(flightsFile string) *program.Program {
	t := topology.New()
	flights := file.CSV[Flight](flightsFile).KeyBy(func(f Flight) string { return f.Aircraft })
	furtherOperators(t.FromSource("schedule", flights, topology.EventTime(Flight.eventTime), topology.Partitions(4)))
	parts := []program.Part{program.PrintFunc(windowResults, windowLine)}
	for _, name := range furtherTables {
		parts = append(parts, program.PrintFunc(rowsTopic(name), rowLine(name)))
	}
	return program.New("further", t, parts...)
}

func TestFurtherAnswersOfDuckDB(t *testing.T) {
	slow.Test(t)
	dir := cmp.Or(os.Getenv("LEAT_TEST_FLIGHTS"), "data")
	p := furtherProgram(filepath.Join(dir, "flights.csv.gz"))
	p.Args = []string{"--http", "", "--listen", "127.0.0.1:0"}
	var printed strings.Builder
	p.Stdout = &printed
	p.Stderr = io.Discard
	if err := p.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	compareRows(t, printed.String(), unpack(t, filepath.Join(dir, "further-answers.txt.gz")))
}
