package main

import (
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

// All three topics are keyed by file name.
var (
	entries     = topology.NewTopic("log-entries", serde.String, serde.JSON[Entry](), topology.Partitions(2), week)
	counts      = topology.NewTopic("log-counts", serde.String, serde.JSON[Count](), topology.Partitions(2), week)
	deadLetters = topology.NewTopic("log-dead-letters", serde.String, serde.String)
)

var week = topology.Retention(7 * 24 * time.Hour)

// grace is how long a one-minute window keeps accepting lines after it ends. It is generous, because files are
// written with different delays and a newly discovered file may contain old lines.
const grace = 24 * time.Hour

// Count is the number of lines for one file, level and minute.
type Count struct {
	Source string    `json:"source"`
	Level  string    `json:"level"`
	Minute time.Time `json:"minute"`
	Lines  int64     `json:"lines"`
}

// kind is the grouping key for the counts.
type kind struct {
	Level  string `json:"level"`
	Source string `json:"source"`
}

// perMinute is the table of counts.
type perMinute = topology.WindowedTable[kind, int64]

// countLines builds the following topology, and returns it with its table of counts:
//
//	log files ── parse ─┬─> log-entries ── by level and source ── 1 m ── count ──> log-counts
//	                    └─ (invalid) ──> log-dead-letters
//
// Each line is counted in the minute of its own timestamp. Lines that arrive after the grace period appear in
// log-entries, but aren't counted.
func countLines(pattern string) (*topology.Topology, *perMinute) {
	t := topology.New()
	lines := t.FromSource("lines", file.Lines(pattern, file.Follow()), topology.Partitions(2), topology.OnError(topology.DeadLetter(deadLetters.Name)))
	lines.MapValuesRecord(func(r *topology.Record[string, string]) (Entry, error) {
		return parse(r.Key, r.Value, r.Time)
	}, topology.Named("parse"), topology.OnError(topology.DeadLetter(deadLetters.Name))).To(entries)

	table := t.From(entries, topology.EventTime(func(e Entry) time.Time { return e.Time })).
		GroupBy("by-kind", func(e Entry) kind { return kind{e.Level, e.Source} }).
		Window(topology.Tumbling(time.Minute).Grace(grace)).Count("lines-per-minute")
	table.Stream().Map(func(k topology.WindowedKey[kind], n int64) (string, Count) {
		return k.Key.Source, Count{Source: k.Key.Source, Level: k.Key.Level, Minute: k.StartTime(), Lines: n}
	}).To(counts)
	return t, table
}
