package streamtest_test

import (
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// This test counts visits per page across three partitions, and checks that the counts survive a restart.
func Example() {
	var t *testing.T // the test function's argument

	visits := topology.NewTopic("visits", serde.String, serde.String) // the key is the visitor, and the value is the page
	pages := topology.NewTopic("pages", serde.String, serde.Int64)
	top := topology.New()
	byPage := top.From(visits).GroupBy("by-page", func(page string) string { return page })
	byPage.Count("page-visits").To(pages)

	d := streamtest.New(t, top, streamtest.Partitions(3))
	in := d.Input(visits)
	out := d.Output(pages)
	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	in.Send("ann", "/home", noon)
	d.Restart()
	in.Send("ben", "/home", noon.Add(time.Second))
	if got := out.Read(); len(got) != 2 || got[1].Key != "/home" || got[1].Value != 2 {
		t.Errorf("pages: %v", got)
	}
}
