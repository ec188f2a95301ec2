package streamtest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A window whose first slices are gone must not appear with the others, also not after a deploy with a longer retention.
func TestExpiredWindowsOfSlices(t *testing.T) {
	in := topology.NewTopic("in", serde.String, serde.String)
	version := func(retention time.Duration) *topology.Topology {
		top := topology.New()
		top.From(in).GroupByKey().Window(topology.Hopping(3*time.Second, time.Second).Grace(0)).Count("n", topology.OnWindowClose(), topology.Retention(retention))
		return top
	}
	d := streamtest.New(t, version(4*time.Second))
	for second := range int64(21) {
		d.Input(in).Send("k", "", time.Unix(second, 0))
	}
	for range 2 {
		store := d.WindowStore("n", serde.String, serde.Int64)
		got := ""
		for _, e := range store.All() {
			got += fmt.Sprintf("%d:%d ", e.Window.Start/1000, e.Value)
		}
		open, _ := store.Get("k", time.Unix(19, 0))
		if _, expired := store.Get("k", time.Unix(16, 0)); got != "17:3 18:3 19:2 20:1 " || open != 2 || expired {
			t.Errorf("the store has %s, Get returns %d for an open window, and finds an expired one: %v", got, open, expired)
		}
		if err := d.Deploy(version(time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
}
