package model

import (
	"compress/gzip"
	"encoding/csv"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

func readLines(t *testing.T, name string) [][]string {
	file, err := os.Open("../../../../examples/flights/data/" + name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	text, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	lines, err := csv.NewReader(text).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

// The interpreter is the engine's oracle, so it needs an independent check. DuckDB computed the expected results for
// the flights example in SQL: daily totals, a ranking, a versioned lookup, and sessions.
func TestAnswersOfDuckDB(t *testing.T) {
	const hour, day = 3600_000, 24 * 3600_000
	column := func(n int) func(...string) string {
		return func(args ...string) string { return strings.Split(args[0], ",")[n] }
	}
	withWeather := func(args ...string) string {
		flight := strings.Split(args[0], ",")
		weather := "unknown"
		report := strings.Split(args[1], ",")
		if args[1] != "" {
			rain, _ := strconv.ParseFloat(report[2], 64)
			weather = fmt.Sprintf("%s %.2f", report[0], rain)
		}
		return fmt.Sprint("flight ", flight[0], " ", flight[1], " ", flight[3], " ", weather)
	}
	const (
		flights    = 0
		weather    = 1
		totals     = 3
		top        = 4
		departures = 7
		sessions   = 10
	)
	p := Program{
		flights:    {Op: From},
		weather:    {Op: From},
		2:          {Op: GroupBy, In: []int{flights}, F: column(4)},
		totals:     {Op: Aggregate, In: []int{2}, Fold: Count, Grace: hour, Windows: Windows{Kind: Hopping, Size: day, Advance: day, OnClose: true}},
		top:        {Op: Top, In: []int{totals}, N: 3},
		5:          {Op: ToVersionedTable, In: []int{weather}},
		6:          {Op: SelectKey, In: []int{flights}, F: column(3)},
		departures: {Op: JoinTable, In: []int{6, 5}, Left: true, F: withWeather},
		8:          {Op: Filter, In: []int{flights}, F: column(2)},
		9:          {Op: GroupBy, In: []int{8}, F: column(2)},
		sessions:   {Op: Aggregate, In: []int{9}, Fold: Count, Grace: hour, Windows: Windows{Kind: Session, Size: 12 * hour, OnClose: true}},
	}
	var input []Event
	for source, name := range []string{flights: "flights.csv.gz", weather: "weather.csv.gz"} {
		for n, line := range readLines(t, name)[1:] {
			at, err := time.Parse(time.RFC3339, line[0])
			if err != nil {
				t.Fatal(err)
			}
			input = append(input, Event{Source: source, Partition: int32(n % 4), Key: line[1], Value: strings.Join(line, ","), Time: at.UnixMilli()})
		}
	}
	emitted := Run(p, append(input, Event{Time: input[len(input)-1].Time + 7*day})) // it closes all windows

	format := func(ms int64, layout string) string { return time.UnixMilli(ms).UTC().Format(layout) }
	var got, want []string
	for _, r := range emitted[totals] {
		got = append(got, fmt.Sprint("total ", format(r.Window.Start, time.DateOnly), " ", r.Key, " ", r.Value))
	}
	for _, r := range emitted[top] {
		got = append(got, fmt.Sprint("top ", format(r.Time, time.DateOnly), " ", strings.NewReplacer("=", ":", ",", " ").Replace(r.Value)))
	}
	for _, r := range emitted[departures] {
		got = append(got, r.Value)
	}
	for _, r := range emitted[sessions] {
		got = append(got, fmt.Sprint("session ", r.Key, " ", format(r.Window.Start, time.RFC3339), " ", format(r.Window.End, time.RFC3339), " ", r.Value))
	}
	for _, line := range readLines(t, "answers.txt.gz") {
		want = append(want, line[0])
	}
	slices.Sort(got)
	slices.Sort(want)
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("row %d is %q, want %q", i, got[i], want[i])
		}
	}
	if len(got) != len(want) || len(want) < 10_000 {
		t.Errorf("%d rows, want %d", len(got), len(want))
	}
}
