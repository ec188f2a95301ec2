// Command wordcount counts words. Type some lines, or give it a file: go run ./examples/wordcount < README.md
package main

import (
	"strings"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	lines  = topology.NewTopic("lines", serde.String, serde.String)
	counts = topology.NewTopic("word-counts", serde.String, serde.Int64, topology.Compacted())
)

func countWords() *topology.Topology {
	t := topology.New()
	t.From(lines).FlatMapValues(strings.Fields).
		GroupBy("by-word", strings.ToLower).
		Count("counts").To(counts)
	return t
}

func main() {
	program.Main("wordcount", countWords(), program.ReadLines(lines), program.Print(counts))
}
