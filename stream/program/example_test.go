package program_test

import (
	"context"
	"io"
	"os"
	"strings"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

// This program converts its input to upper case, using an embedded broker. A real main function would call
// [program.Main], which takes the arguments and standard streams from the process.
func Example() {
	dir, err := os.MkdirTemp("", "example-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)

	shouts := topology.NewTopic("shouts", serde.String, serde.String)
	t := topology.New()
	t.FromSource("lines", file.Lines(file.Stdin)).MapValues(strings.ToUpper).To(shouts)

	p := program.New("shout", t, program.PrintFunc(shouts, func(r *topology.Record[string, string]) string { return r.Value }))
	p.Args = []string{"--data-dir", dir, "--listen", "127.0.0.1:0"}
	p.Stdin = strings.NewReader("hello, world\n")
	p.Stderr = io.Discard
	if err := p.Run(context.Background()); err != nil {
		panic(err)
	}
	// Output: HELLO, WORLD
}
