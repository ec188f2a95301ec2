package streamtest_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Ties go to the lesser key. Each group has its own ranking, which comes as soon as the window of the counts has closed.
func TestTopBy(t *testing.T) {
	rankings := topology.NewTopic("rankings", serde.Windowed(serde.String, 20*time.Second), serde.JSON[[]topology.KeyValue[string, int64]]())
	top := topology.New()
	top.From(lines).GroupByKey().Window(topology.Hopping(20*time.Second, 10*time.Second)).Count("n", topology.OnWindowClose()).
		TopBy("top", 2, func(key string) string { return key[:1] }, cmp.Compare).
		To(rankings)
	d := streamtest.New(t, top)
	in, out := d.Input(lines), d.Output(rankings)
	expect := func(want ...string) {
		t.Helper()
		var got []string
		for _, r := range out.Read() {
			got = append(got, fmt.Sprint(r.Key.Key, seconds(r.Key), r.Value))
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for i, key := range strings.Fields("a3 a2 a4 a1 a4 b1") {
		in.Send(key, "", at(10+i))
	}
	expect()
	in.Send("a3", "", at(20))
	expect("a[0 20] [{a4 2} {a1 1}]", "b[0 20] [{b1 1}]")
	d.Restart()
	in.Send("c1", "", at(30))
	expect("a[10 30] [{a3 2} {a4 2}]", "b[10 30] [{b1 1}]")
}

// If the input stops, the ranking follows the windows that close by the clock.
func TestTopOfIdleWindows(t *testing.T) {
	rankings := topology.NewTopic("rankings", serde.JSON[topology.Window](), serde.JSON[[]topology.KeyValue[string, int64]]())
	top := topology.New()
	top.From(lines).GroupByKey().Window(topology.Hopping(20*time.Second, 10*time.Second)).Count("n", topology.OnWindowCloseOrIdle(time.Second)).
		Top("top", 1, cmp.Compare).
		To(rankings)
	d := streamtest.New(t, top, streamtest.Partitions(3), streamtest.StartAt(at(15)))
	for _, key := range strings.Fields("a b c b") {
		d.Input(lines).Send(key, "", at(15))
	}
	for range 90 {
		d.Advance(time.Second)
	}
	got := d.Output(rankings).Read()
	if len(got) != 2 || fmt.Sprint(got[0].Value, got[1].Value) != "[{b 2}] [{b 2}]" || d.Dropped("top", "late") > 0 {
		t.Errorf("got %v, want b in two windows", got)
	}
}
