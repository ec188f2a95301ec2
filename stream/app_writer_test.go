package stream_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestWritersOfAnApp(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("lines", 1), c.topic("counts", 1)
	topic := topology.NewTopic(in, serde.String, serde.String)
	app := c.start(wordCount(t, in, out), nil)
	connections := func() int {
		app.mu.Lock()
		defer app.mu.Unlock()
		return len(app.conns)
	}
	const writes = 100
	for range writes {
		w := app.Writer(topic)
		if err := w.Write(t.Context(), "k", "w"); err != nil {
			t.Fatal(err)
		}
		w.Close() // the others can still write
	}
	newCounts().reach(c.reader(out), writes, "w")
	if n := connections(); n >= writes {
		t.Errorf("the app has opened %d connections for %d writes", n, writes)
	}
	if err := app.Writer(topology.Topic[string, string]{Name: in}).Write(t.Context(), "k", "w"); err == nil || !strings.Contains(err.Error(), "needs a name, a serde") {
		t.Errorf("a topic without serdes: %v", err)
	}
	earlier := app.Writer(topic)
	app.stopped()
	for _, w := range []*stream.Writer[string, string]{earlier, app.Writer(topic)} {
		if err := w.Delete(t.Context(), "k"); !errors.Is(err, stream.ErrNotRunning) {
			t.Errorf("after the end of the app: %v", err)
		}
	}
}
