package jsonl_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/jsonl"
)

// This topology archives a topic in the directory "archive". It completes each file after an hour, or sooner if the file
// reaches 64 MiB.
func Example() {
	orders := topology.NewTopic("orders", serde.String, serde.String)
	files := jsonl.Dir[string, string]("archive", jsonl.MaxAge(time.Hour), jsonl.MaxBytes(64<<20))

	t := topology.New()
	t.From(orders).ToSink("archive", files)
	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
