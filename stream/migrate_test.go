package stream_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// startWaiting starts a program, and returns when it waits for the processes of another one.
func (c *cluster) startWaiting(p *topology.Plan) *running {
	c.t.Helper()
	app := c.start(p, nil)
	await.True(c.t, "the process waits for the others", func() bool {
		return app.Health().WaitsForOthers && app.explainsWait("another topology")
	})
	return app
}

// Programs from before and after a migration never have tasks together.
func TestRollingMigration(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	before := counting{in: c.topic("words", 2), out: c.topic("out", 2)}
	after := before
	after.storeOption = []topology.TableOption{topology.Migrate(2, func(n int64) int64 { return 100 * n })}
	r := c.reader(before.out)
	got := newCounts()

	old := c.start(before.plan(t), nil)
	old.reach(stream.Running)
	next := c.startWaiting(after.plan(t))
	c.produce(before.in, words(2)...)
	got.reach(r, 2, tenWords...)
	old.cutOff() // it loses its session, and returns when the next program runs
	next.reach(stream.Running)
	old.cut.Store(false)
	await.True(t, "the absent process is superseded", func() bool { return old.Health().WaitsForOthers })
	old.stopped()
	next.stopped()

	app := c.start(after.plan(t), nil)
	app.reach(stream.Running)
	view := app.Table(topology.NewKeyValueStore("counts", serde.String, serde.Int64, after.storeOption[0]))
	if n, _, err := view.Get(t.Context(), "w0"); n != 200 || err != nil {
		t.Errorf("a query of a row from before the migration returned %d, error %v", n, err)
	}
	c.produce(before.in, words(1)...)
	got.reach(r, 201, tenWords...)
	app.stopped()
	c.start(before.plan(t), nil) // the rollback rebuilds the store
	got.reach(r, 3, tenWords...)
}

// The type in a repartition topic can change without a migration, but only if no record can be under way.
func TestChangedTypeOfARepartition(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	in := c.topic("in", 1)
	type (
		former  struct{ Text string }
		current struct{ Word string }
	)
	old := c.start(moving[former](t, in), nil)
	old.reach(stream.Running)
	next := c.startWaiting(moving[current](t, in))
	old.stopped()
	next.reach(stream.Running)
	next.stopped()

	c.produce(c.prefix+"app-moved-repartition", row("k", `{"Word":"unread"}`, 1))
	for _, want := range []string{`field "Word" was removed or renamed`, "topology.Migrate(2, ", "--drain"} {
		c.refusal(moving[former](t, in), want)
	}
}

func moving[V any](t *testing.T, in string) *topology.Plan {
	top := topology.New()
	top.From(topology.NewTopic(in, serde.String, serde.JSON[V]())).Repartition("moved").Peek(func(V) {})
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// JSON isn't the default serde of an int64, so only MigrateFrom can read the record that waits for the sink.
func TestSinkMigratesFromAnotherSerde(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	type payment struct{ Amount int64 }
	c := newCluster(t)
	in := c.topic("in", 1)
	old := c.start(delivering(t, in, new(sinktest.Target[string, int64])), nil)
	old.reach(stream.Running)
	old.stopped()
	c.produce(c.prefix+"app-db-sink", row("k", "7", 1))

	target := new(sinktest.Target[string, payment])
	convert := func(amount int64) payment { return payment{amount} }
	c.refusal(delivering(t, in, target), "if its serde wasn't the default, use MigrateFrom")
	c.refusal(delivering(t, in, target, topology.Migrate(2, convert)), "pass the previous serde to MigrateFrom(2, ...)")
	c.start(delivering(t, in, target, topology.MigrateFrom(2, serde.JSON[int64](), convert)), nil)
	await.True(t, "the target has the record", func() bool { return len(target.Records()) > 0 })
	if got := target.Records()[0].Value; got != (payment{7}) {
		t.Errorf("the target has %+v", got)
	}
}

func delivering[V any](t *testing.T, in string, target *sinktest.Target[string, V], options ...topology.SerdeOption) *topology.Plan {
	top := topology.New()
	top.From(topology.NewTopic(in, serde.String, serde.JSON[V]())).ToSink("db", target, options...)
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// A redrive converts the dead letter of a sink if it is from before a migration, and only then.
func TestRedriveAfterAMigration(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newWatchedCluster(t)
	in, dead := c.topic("in", 1), c.topic("dead", 1)
	var mended atomic.Bool
	target := &sinktest.Target[string, string]{Fail: func(b sink.Batch[string, string]) error {
		if len(b.Records) > 0 && !mended.Load() {
			return sink.ErrRejected
		}
		return nil
	}}
	letters := c.reader(dead)
	options := []topology.SerdeOption{topology.OnError(topology.DeadLetter(dead))}
	rejectOne := func(value string) *running {
		app := c.start(planOf(t, func(from func(string) texts) { from(in).ToSink("db", target, options...) }), nil)
		c.produce(in, plan.Record{Timestamp: 1, Key: []byte("k"), Value: []byte(value)})
		letters.until("the dead letter", func(r plan.Record) bool { return strings.HasSuffix(string(r.Value), value) })
		return app
	}
	rejectOne("old").stopped()
	options = append(options, topology.Migrate(2, strings.ToUpper))
	rejectOne("new")
	mended.Store(true)
	if _, err := admin.Redrive(t.Context(), c.appConfig(), dead, admin.RedriveOptions{}); err != nil {
		t.Fatal(err)
	}
	var values []string
	await.True(t, "the target has the last letter", func() bool {
		values = nil
		for _, r := range target.Records() {
			values = append(values, r.Value)
		}
		return slices.ContainsFunc(values, func(v string) bool { return strings.EqualFold(v, "new") })
	})
	if !slices.Equal(slices.Compact(values), []string{"OLD", "new"}) { // a sink can write a letter twice
		t.Errorf("the target has %q", values)
	}
}
