// Package snippets runs the code that the concepts, guides and reference show. Each page names the paragraphs that it takes
// from here, and "LEAT_UPDATE_DOCS=1 go test ./internal/repocheck -run Docs" in the root of the module copies them.
package snippets

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type Sale struct {
	Shop string
	Cups int
	Time time.Time
}

type Order struct {
	Customer string
	Cents    int
}

var (
	sales    = topology.NewTopic("sales", serde.String, serde.JSON[Sale]())
	cups     = topology.NewTopic("cups", serde.String, serde.JSON[int](), topology.Compacted())
	orders   = topology.NewTopic("orders", serde.String, serde.JSON[Order]())
	payments = topology.NewTopic("payments", serde.String, serde.String)
	notes    = topology.NewTopic("notes", serde.String, serde.String)

	noon = time.Date(2026, time.May, 4, 12, 0, 0, 0, time.UTC)
)

func shopOf(s Sale) string          { return s.Shop }
func addCups(total int, s Sale) int { return total + s.Cups }

// minute returns the time n minutes after noon.
func minute(n int) time.Time { return noon.Add(time.Duration(n) * time.Minute) }

// expect compares all records of a topic with lines "key value".
func expect[K, V any](t *testing.T, d *streamtest.Driver, topic topology.Topic[K, V], want ...string) {
	t.Helper()
	var got []string
	for _, r := range d.Output(topic).Read() {
		got = append(got, fmt.Sprintf("%v %v", r.Key, r.Value))
	}
	if !slices.Equal(got, want) {
		t.Errorf("topic %s has %q, want %q", topic.Name, got, want)
	}
}
