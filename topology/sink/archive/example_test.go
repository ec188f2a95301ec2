package archive_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/archive"
)

// This topology archives a topic as JSON Lines in the directory "archive". It finishes each file after an hour, or sooner
// if the file reaches 64 MiB.
func Example() {
	orders := topology.NewTopic("orders", serde.String, serde.String)
	files := archive.To[string, string]("archive", archive.MaxAge(time.Hour), archive.MaxBytes(64<<20))

	t := topology.New()
	t.From(orders).ToSink("archive", files)
	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
