// Command logs collects the lines of log files in a topic, parses them and counts them by file, level and minute. Lines that it
// cannot parse become dead letters. See README.md.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

var files = flag.String("files", "*.log", "`PATTERN` of the files to follow")

func main() {
	program.ParseFlags()
	t, table := countLines(*files)
	program.Main("logs", t, parts(table)...)
}

// parts returns the parts that run alongside the topology. Log lines are quoted so that they can't send escape codes
// to the terminal.
func parts(table *perMinute) []program.Part {
	return []program.Part{
		program.Go(func(ctx context.Context, r *program.Running) error { return showCounts(ctx, r, table) }),
		program.PrintFunc(entries, func(r *topology.Record[string, Entry]) string {
			e := r.Value
			if e.Level != "error" && e.Level != "fatal" {
				return ""
			}
			return fmt.Sprintf("%s  %s %s: %q", e.Time.Local().Format(time.DateTime), filepath.Base(e.Source), e.Level, e.Message)
		}),
		program.PrintFunc(deadLetters, func(r *topology.Record[string, string]) string {
			return fmt.Sprintf("%s  %s cannot be parsed: %q", r.Time.Local().Format(time.DateTime), filepath.Base(r.Key), r.Value)
		}),
	}
}

// showCounts displays the last hour's line counts below the errors, if the output is a terminal.
func showCounts(ctx context.Context, r *program.Running, table *perMinute) error {
	for tick := time.Tick(time.Second); ; {
		text, err := lastHour(ctx, r.App, table)
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			text = err.Error()
		}
		r.Show(text)
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
	}
}

// lastHour returns the number of lines in the last hour, by file and level.
func lastHour(ctx context.Context, app *stream.App, table *perMinute) (string, error) {
	sums := map[kind]int64{}
	now := time.Now()
	for e, err := range app.WindowedTable(table).FetchAll(ctx, now.Add(-time.Hour), now) {
		if err != nil {
			return "", err
		}
		sums[e.Key.Key] += e.Value
	}
	text := "\nlines in the last hour:\n"
	for _, k := range slices.SortedFunc(maps.Keys(sums), func(a, b kind) int {
		return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Level, b.Level))
	}) {
		text += fmt.Sprintf("%8d  %-5s  %s\n", sums[k], k.Level, k.Source)
	}
	return text, nil
}
