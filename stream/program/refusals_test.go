package program_test

import (
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// redeployedApp runs successive versions of an app that reads one topic.
type redeployedApp struct {
	t      *testing.T
	broker string
	input  topology.Topic[string, string]
}

type appVersion func(in *topology.Stream[string, string])

// newApp returns an app that has never run.
func newApp(t *testing.T) redeployedApp {
	return redeployedApp{
		t:      t,
		broker: brokertest.Start(t, brokertest.InMemoryDisk()).Addr(),
		input:  topology.NewTopic("in", serde.String, serde.String, topology.Partitions(1)),
	}
}

// deployFirst runs the app's first version over one record, whose value is "tea".
func deployFirst(t *testing.T, first appVersion) redeployedApp {
	a := newApp(t)
	a.accepts(first) // creates the topic
	w, err := stream.NewWriter(stream.Config{Bootstrap: []string{a.broker}}, a.input)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := w.WriteRecords(t.Context(), &topology.Record[string, string]{Key: "k", Value: "tea"}); err != nil {
		t.Fatal(err)
	}
	a.accepts(first)
	return a
}

func (a redeployedApp) run(version appVersion, arguments []string) error {
	top := topology.New()
	version(top.From(a.input))
	p := program.New("shop", top, program.Logger(slog.New(slog.DiscardHandler)))
	p.Args = append(arguments, "--bootstrap", a.broker, "--data-dir", a.t.TempDir(), "--http=")
	if !slices.Contains(arguments, "--plan") {
		p.Args = append(p.Args, "--until-end")
	}
	p.Stdout = io.Discard
	p.Stderr = io.Discard
	return p.Run(a.t.Context())
}

func (a redeployedApp) accepts(version appVersion, arguments ...string) {
	a.t.Helper()
	if err := a.run(version, arguments); err != nil {
		a.t.Fatal(err)
	}
}

func (a redeployedApp) refuses(version appVersion, advice string, arguments ...string) {
	a.t.Helper()
	if err := a.run(version, arguments); err == nil || !strings.Contains(err.Error(), advice) {
		a.t.Fatalf("got %v, want a refusal that contains %q", err, advice)
	}
}

// databaseTable is a target that, like a PostgreSQL table, shares its positions with the database's other tables.
type databaseTable struct {
	*sinktest.Target[string, string]
	name string
}

func (d databaseTable) Destination() string { return d.name }

func TestRedirectedSinkReceivesAllRows(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	var rows, events sinktest.Target[string, string]
	writing := func(sink, table string) appVersion {
		return func(in *topology.Stream[string, string]) {
			in.ToTable("latest").ToSink(sink, databaseTable{&rows, table})
			in.ToSink("events", databaseTable{&events, table + "_events"}) // a stream may be redirected
		}
	}
	app := deployFirst(t, writing("rows", "first"))
	app.accepts(writing("rows", "second"))
	app.accepts(writing("new-rows", "empty"))
	if len(rows.Records()) != 3 || len(events.Records()) != 1 {
		t.Errorf("got rows %v and events %v, want one row for each of the three tables, and one event", rows.Records(), events.Records())
	}
}

func TestResetChecksTheTypesOfPermanentStores(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	type before struct{ Item string }
	type after struct{ Product string }
	app := deployFirst(t, func(in *topology.Stream[string, string]) {
		in.MapValues(func(v string) before { return before{v} }).ToTable("latest", topology.Permanent("facts"))
	})
	renamed := func(in *topology.Stream[string, string], options ...topology.TableOption) *topology.Table[string, after] {
		return in.MapValues(func(v string) after { return after{v} }).ToTable("latest", append(options, topology.Permanent("facts"))...)
	}
	app.refuses(func(in *topology.Stream[string, string]) { renamed(in) }, "topology.Migrate(2", "--reset", "--yes")

	migrate := topology.Migrate(2, func(old before) after { return after{old.Item} })
	app.accepts(func(in *topology.Stream[string, string]) { renamed(in, migrate) }, "--reset", "--yes")
	var rows sinktest.Target[string, after]
	app.accepts(func(in *topology.Stream[string, string]) { renamed(in, migrate).ToSink("rows", &rows) })
	if got := rows.Records(); len(got) != 1 || got[0].Value.Product != "tea" {
		t.Errorf("the store has the rows %v", got)
	}
}
