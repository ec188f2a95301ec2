package program_test

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A table imported today matches no old order. Each kind of join warns about that, and the warning's remedy works.
func TestTableImportedTodayNeedsLoadFirst(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	newTopic := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String, topology.Partitions(1), topology.Retention(topology.Unlimited))
	}
	customers := newTopic("customers")
	orders := newTopic("orders")
	matches := newTopic("matches")
	config := stream.Config{Bootstrap: []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}}
	try := func(options []topology.SourceOption, arguments ...string) (warnings string, err error) {
		top := topology.New()
		names := top.From(customers, options...).ToTable("names")
		placed := top.From(orders)
		name := func(_, name string) string { return name }
		placed.JoinTable(names, name, topology.Named("inner")).To(matches)
		placed.LeftJoinTable(names, func(_, name string, _ bool) string { return name }, topology.Named("left")).To(matches)
		waited, _ := placed.JoinTableWithin("waiting", names, time.Minute, name)
		waited.To(matches)
		var log strings.Builder
		p := program.New("shop", top, program.Logger(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))))
		p.Args = append(arguments, "--bootstrap", config.Bootstrap[0], "--data-dir", t.TempDir(), "--http=", "--until-end")
		p.Stdout = io.Discard
		p.Stderr = io.Discard
		err = p.Run(t.Context())
		return log.String(), err
	}
	run := func(options []topology.SourceOption, arguments ...string) string {
		warnings, err := try(options, arguments...)
		check(err)
		return warnings
	}
	write := func(topic topology.Topic[string, string], value string, at time.Time) {
		w, err := stream.NewWriter(config, topic)
		check(err)
		defer w.Close()
		check(w.WriteRecords(t.Context(), &topology.Record[string, string]{Key: "k", Value: value, Time: at}))
	}

	run(nil) // creates the topics
	write(customers, "Ann", time.Now())
	write(orders, "tea", time.Now().Add(-24*time.Hour))
	if warnings := run(nil); strings.Count(warnings, "topology.LoadFirst()") != 3 {
		t.Errorf("not all three joins have warned:\n%s", warnings)
	}
	if _, err := try([]topology.SourceOption{topology.LoadFirst()}); err == nil || !strings.Contains(err.Error(), "LoadFirst would have no effect") {
		t.Errorf("adding LoadFirst without a reset returned %v", err)
	}
	if warnings := run([]topology.SourceOption{topology.LoadFirst()}, "--reset", "--yes"); strings.Contains(warnings, "LoadFirst") {
		t.Errorf("the remedy didn't end the warnings:\n%s", warnings)
	}
	found := 0
	for r, err := range stream.Read(t.Context(), config, matches, stream.UntilEnd()) {
		check(err)
		if r.Value == "Ann" {
			found++
		}
	}
	if found != 3 {
		t.Errorf("%d joins have found the customer, want 3", found)
	}
}
