package sinktest_test

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/sinktest"
	"github.com/leatlog/leat/topology/source/file"
)

// A program that reads a pipe ends when the target has all results.
func Example() {
	var target sinktest.Target[string, string]
	t := topology.New()
	t.FromSource("lines", file.Lines(file.Stdin)).FlatMapValues(strings.Fields).ToSink("words", &target)

	p := program.New("split", t)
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
