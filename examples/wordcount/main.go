// Command wordcount counts words. Type some lines, or give it a file: go run ./examples/wordcount < README.md
package main

import (
	"strings"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

var counts = topology.NewTopic("word-counts", serde.String, serde.Int64, topology.Compacted())

func countWords() *topology.Topology {
	t := topology.New()
	t.FromSource("lines", file.Lines(file.Stdin)).
		FlatMapValues(strings.Fields).
		GroupBy("by-word", strings.ToLower).
		Count("counts").To(counts)
	return t
}

func main() {
	program.Main("wordcount", countWords(), program.Print(counts))
}
