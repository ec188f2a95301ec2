package snippets

import (
	"context"
	"testing"
	"time"

	"github.com/lovoo/goka"
	"github.com/lovoo/goka/codec"
	"github.com/lovoo/goka/tester"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestViewsPerMinute(test *testing.T) {
	views := topology.NewTopic("views", serde.String, serde.String)
	counts := topology.NewTopic("counts", serde.Windowed(serde.String, time.Minute), serde.Int64)

	t := topology.New()
	t.From(views).
		GroupBy("by-page", func(page string) string { return page }).
		Window(topology.Tumbling(time.Minute).Grace(10*time.Second)).
		Count("per-minute", topology.OnWindowClose()).
		To(counts)

	d := streamtest.New(test, t)
	d.Input(views).Send("ann", "/home", noon)
	d.Input(views).Send("ben", "/home", noon)
	d.Input(views).Send("ann", "/cart", minute(2))
	expect(test, d, counts, "/home@2026-05-04T12:00:00.000Z/2026-05-04T12:01:00.000Z 2")
}

func TestViewsPerMinuteInGoka(t *testing.T) {
	group := goka.DefineGroup("per-minute",
		goka.Input("views", new(codec.String), func(ctx goka.Context, page any) {
			minute := ctx.Timestamp().UTC().Format("2006-01-02T15:04")
			ctx.Loopback(page.(string)+"@"+minute, int64(1))
		}),
		goka.Loop(new(codec.Int64), func(ctx goka.Context, _ any) {
			count, _ := ctx.Value().(int64)
			ctx.SetValue(count + 1)
		}),
		goka.Persist(new(codec.Int64)),
	)

	cluster := tester.New(t)
	processor, err := goka.NewProcessor(nil, group, goka.WithTester(cluster))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stopped := make(chan error, 1)
	go func() { stopped <- processor.Run(ctx) }()

	cluster.Consume("views", "ann", "/home")
	cluster.Consume("views", "ben", "/home")
	const key = "/home@0001-01-01T00:00" // the tester sets no timestamps
	if got := cluster.TableValue("per-minute-table", key); got != int64(2) {
		t.Errorf("got %v views, want 2", got)
	}
	stop()
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
}
