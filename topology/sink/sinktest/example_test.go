package sinktest_test

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// A program that reads a pipe ends when the target has all results.
func Example() {
	lines := topology.NewTopic("lines", serde.String, serde.String, topology.Partitions(1))
	var target sinktest.Target[string, string]
	t := topology.New()
	t.From(lines).FlatMapValues(strings.Fields).ToSink("words", &target)

	p := program.New("split", t, program.ReadLines(lines))
	p.Args = []string{"--listen", "127.0.0.1:0"}
	p.Stdin = strings.NewReader("exactly once")
	p.Stderr = io.Discard
	if err := p.Run(context.Background()); err != nil {
		fmt.Println(err)
	}
	for _, r := range target.Records() {
		fmt.Println(r.Value)
	}
	// Output:
	// exactly
	// once
}
