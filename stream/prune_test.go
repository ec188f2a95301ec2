package stream_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

func TestPruneWhileTheAppRuns(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	app := c.prefix + "app"
	in := c.topic("in", 1)
	before := planOf(t, func(from func(string) texts) {
		s := from(in)
		s.ToSink("written", &sinktest.Target[string, string]{})
		s.ToSink("unwritten", &sinktest.Target[string, string]{})
		s.ToTable("kept").ToSink("table", &sinktest.Target[string, string]{})
		s.Repartition("spread").GroupByKey().Count("n")
	})
	c.produce(in, keyed(0, 1)...)
	first := c.start(before, nil)
	c.awaitOffset(in, 1)
	first.stopped()
	c.drain(before)
	c.start(planOf(t, func(from func(string) texts) { from(in).ToTable("kept") }), nil).reach(stream.Running)
	c.produce(plan.SinkTopic(app, "unwritten"), keyed(0, 1)...)

	unused := []string{app + "-n-changelog", app + "-spread-repartition", plan.SinkTopic(app, "written")}
	for _, want := range [][]string{unused, nil} {
		report := must(admin.Prune(t.Context(), c.appConfig(), admin.PruneOptions{IncludeRecent: true}))(t)
		if !slices.Equal(report.Deleted, want) {
			t.Errorf("deleted %q, want %q", report.Deleted, want)
		}
		for sink, reason := range map[string]string{"unwritten": "has not written", "table": "wrote a table"} {
			if got := report.Kept[plan.SinkTopic(app, sink)]; !strings.Contains(got, reason) {
				t.Errorf("the reason to keep sink %q is %q", sink, got)
			}
		}
	}
	c.produce(in, keyed(1, 1)...)
	c.awaitOffset(in, 2)
}

func TestPruneDuringARollback(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in := c.topic("in", 1)
	with := planOf(t, func(from func(string) texts) { from(in).Repartition("spread").Peek(func(string) {}) })
	without := planOf(t, func(from func(string) texts) { from(in) })
	run := func(p *topology.Plan) {
		app := c.start(p, nil)
		app.reach(stream.Running)
		app.stopped()
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	pruneWith := func(step string, action func()) (*admin.PruneReport, error) {
		cfg := c.appConfig()
		cfg.Logger = zerolog.New(&syncBuffer{}).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) {
			if message == step {
				action()
			}
		}))
		return admin.Prune(ctx, cfg, admin.PruneOptions{IncludeRecent: true})
	}

	run(with)
	run(without)
	if report := must(pruneWith("prune: committing", func() { run(with) }))(t); len(report.Deleted) > 0 {
		t.Fatalf("the rollback came first, but the prune has deleted %q", report.Deleted)
	}

	run(without)
	if _, err := pruneWith("prune: deleting topics", interrupt); err == nil {
		t.Fatal("the interrupted prune has succeeded")
	}
	name := c.prefix + "app-spread-repartition"
	doomed := must(c.client.Topics(t.Context(), name))(t)[name]
	run(without)
	if h := must(plantopic.ReadHistory(t.Context(), c.client, c.prefix+"app"))(t); h.Unfinished.Kind != transition.Prune {
		t.Error("the current version has finished the prune, although it may lack the permission")
	}
	run(with)
	if now := must(c.client.Topics(t.Context(), name))(t)[name]; now.ID == doomed.ID {
		t.Error("the prune came first, but the rollback uses its topic")
	}
}
