package stream_test

import (
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

func TestDeployKeepsResultsOfOpenWindows(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	in := c.topic("in", 1)
	count := func(opts ...topology.WindowOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			counted := from(in).Filter(func(v string) bool { return v == "v" })
			counted.GroupByKey().Window(topology.Tumbling(time.Second)).Count("counts", opts...)
		})
	}
	onClose := count(topology.OnWindowClose())
	onUpdate := count()
	want := []string{"counts"}
	app := c.start(onClose, nil)
	app.reach(stream.Running)
	if got := c.losses(onUpdate, "the app is running"); !slices.Equal(got, want) {
		t.Errorf("while the app runs, the plan is refused for %q", got)
	}
	c.produce(in, keyed(0, 1)...)
	c.awaitOffset(in, 1)
	app.stopped()
	if got := c.losses(onUpdate, "unfinished records wait"); !slices.Equal(got, want) {
		t.Errorf("with an open window, the plan is refused for %q", got)
	}

	c.produce(in, plan.Record{Timestamp: 5000, Key: []byte("0"), Value: []byte("closes the window")})
	app = c.start(onClose, nil)
	c.awaitOffset(in, 2)
	app.stopped()
	c.start(onUpdate, nil).reach(stream.Running)
}
