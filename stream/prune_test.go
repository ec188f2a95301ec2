package stream_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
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
		report := must(admin.Prune(t.Context(), c.appConfig(), admin.PruneOptions{}))(t)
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
		return admin.Prune(ctx, cfg, admin.PruneOptions{})
	}

	run(with)
	run(without)
	if report := must(pruneWith("announcing a prune", func() { run(with) }))(t); len(report.Deleted) > 0 {
		t.Fatalf("the rollback came first, but the prune has deleted %q", report.Deleted)
	}

	run(without)
	compared := must(c.client.ListOffset(ctx, client.Partition{Topic: plan.ManifestTopicName(c.prefix + "app")}, client.LatestOffset))(t)
	if _, err := pruneWith("deleting unused topics", interrupt); err == nil {
		t.Fatal("the interrupted prune has succeeded")
	}
	if err := c.start(with, nil).wait(); !errors.Is(err, plantopic.ErrPruning) {
		t.Fatalf("the prune came first, and the rollback returns %v", err)
	}
	run(without)
	must(admin.Prune(t.Context(), c.appConfig(), admin.PruneOptions{}))(t)
	manifest := deploy.NewManifest(plan.Open(with), c.prefix+"app", nil)
	if err := plantopic.CheckNotPrunedSince(t.Context(), c.client, manifest, compared); !errors.Is(err, plantopic.ErrPruning) {
		t.Errorf("a rollback that has compared its plan before the prune gets %v", err)
	}
	run(with)
}
