package main

import (
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// topics adds input topics to the outputs, for the tests that decide when each record arrives.
type topics struct {
	outputs
	flights topology.Topic[string, Flight]  // by flight number
	weather topology.Topic[string, Weather] // by airport
}

func newTopics(partitions int32) topics {
	n := topology.Partitions(partitions)
	return topics{
		outputs: newOutputs(partitions),
		flights: topology.NewTopic("flights", serde.String, serde.JSON[Flight](), n),
		weather: topology.NewTopic("weather", serde.String, serde.JSON[Weather](), n),
	}
}

// flightsTopology reads the input from topics.
func flightsTopology(to topics, weatherStore ...topology.StoreOption) *topology.Topology {
	t := topology.New()
	flights := t.From(to.flights, topology.EventTime(Flight.eventTime))
	reports := t.From(to.weather, topology.EventTime(Weather.eventTime))
	analyze(flights, reports, to.outputs, weatherStore...)
	return t
}

// TestAnswersOfDuckDB compares every row with the answers that prepare.py has computed. LEAT_TEST_FLIGHTS names a directory
// with more data than the week in the repository.
func TestAnswersOfDuckDB(t *testing.T) {
	dir := cmp.Or(os.Getenv("LEAT_TEST_FLIGHTS"), "data")
	answers := unpack(t, filepath.Join(dir, "answers.txt.gz"))
	for _, partitions := range []int32{4, 16}[:slow.Size(1, 2)] {
		t.Run(fmt.Sprint(partitions, " partitions"), func(t *testing.T) {
			top := batchTopology(filepath.Join(dir, "flights.csv.gz"), filepath.Join(dir, "weather.csv.gz"), partitions)
			p := program.New("flights", top, printers(newOutputs(partitions))...)
			p.Args = []string{"--all", "--http", "", "--listen", "127.0.0.1:0"}
			var printed strings.Builder
			p.Stdout = &printed
			p.Stderr = io.Discard
			if err := p.Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			compareRows(t, printed.String(), answers)
		})
	}
}

// compareRows compares the lines of two texts in any order.
func compareRows(t *testing.T, printed, answers string) {
	surplus := map[string]int{}
	wrong := 0
	for line := range strings.Lines(printed) {
		surplus[line]++
	}
	for line := range strings.Lines(answers) {
		surplus[line]--
	}
	for line, n := range surplus {
		if n == 0 {
			continue
		}
		wrong++
		if wrong <= 20 {
			t.Errorf("%+d times: %s", n, strings.TrimSpace(line))
		}
	}
	t.Logf("%d of %d rows differ", wrong, len(surplus))
}

func unpack(t *testing.T, name string) string {
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	r, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
