package stream_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

func TestSinkDeletesWrittenRecords(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	c := newCluster(t)
	to := &sinktest.Target[string, string]{}
	in := c.topic("lines", 1)
	top := topology.New()
	top.From(topology.NewTopic(in, serde.String, serde.String)).ToSink("out", to)
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	var ahead atomic.Int64
	app := c.start(p, func(cfg *stream.Config) {
		sealed.Edit(cfg).Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	})
	c.produce(in, lines("a", 1)...)
	await.True(t, "the target has the record", func() bool { return len(to.Records()) == 1 })
	await.True(t, "the app deletes the written record", func() bool {
		ahead.Add(int64(time.Hour))
		start, _ := c.client.ListOffset(t.Context(), client.Partition{Topic: c.prefix + "app-out-sink"}, client.EarliestOffset)
		return start > to.Records()[0].Offset
	})
	app.stopped()
}
