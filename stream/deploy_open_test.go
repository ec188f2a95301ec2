package stream_test

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// If a deploy removes OnWindowClose, an open window that gets no further record must still reach the output.
func TestDeployKeepsResultsOfOpenWindows(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in := c.topic("in", 1)
	out := c.topic("out", 1)
	target := &sinktest.Target[topology.WindowedKey[string], string]{}
	program := func(withStream bool, opts ...topology.WindowOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			seconds := from(in).GroupByKey().Window(topology.Tumbling(time.Second).Grace(0)).Last("seconds", opts...)
			seconds.ToSink("rows", target)
			if withStream {
				seconds.DropWindow().MapValues(strings.ToUpper).To(textTopic(out))
			}
		})
	}
	app := c.start(program(true, topology.OnWindowClose()), nil)
	c.produce(in, keyed(0, 1)...)
	c.awaitOffset(in, 1)
	app.stopped()

	c.refusal(program(true), "would never get a result")
	c.start(program(false), nil)
	await.True(t, "the target has the open window", func() bool { return len(target.Records()) == 1 })
}
