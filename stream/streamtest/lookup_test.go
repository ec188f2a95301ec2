package streamtest_test

import (
	"fmt"
	"testing"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The table feeds the count, whose results look the table up. If such a lookup flushed the full cache of the table, the
// count would get records in the middle of its own flush.
func TestLookupDoesNotReenterAnOperator(t *testing.T) {
	topic := func(name string) topology.Topic[string, int64] {
		return topology.NewTopic(name, serde.String, serde.Int64)
	}
	for _, cache := range []int{3000, 10_000, 30_000} {
		top := topology.New()
		table := top.From(topic("rows")).ToTable("table")
		counts := table.Stream().Merge(top.From(topic("events"))).GroupByKey().Count("counts")
		counts.Stream().JoinTable(table, func(n, _ int64) int64 { return n }).To(topic("out"))
		d := streamtest.New(t, top, streamtest.CacheBytes(cache), streamtest.ManualCommit())
		rows, events := d.Input(topic("rows")), d.Input(topic("events"))
		for i := range 500 {
			if i%10 == 0 {
				rows.Send(fmt.Sprint("row", i), 1, d.Now())
			}
			events.Send(fmt.Sprint(i), 1, d.Now())
		}
		d.Commit()
		var sum int64
		for _, e := range d.Store("counts", serde.String, serde.Int64).All() {
			sum += e.Value
		}
		if sum != 550 {
			t.Errorf("with a cache of %d bytes, %d of 550 records were counted", cache, sum)
		}
	}
}
