package main

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// furtherRelease runs furtherOperators on a topic.
func furtherRelease(to topics) *topology.Topology {
	t := topology.New()
	furtherOperators(t.From(to.flights, topology.EventTime(Flight.eventTime)))
	return t
}

// Two processes follow the flights as they arrive. They are killed in turn, while further flights keep coming.
func TestFurtherAnswersThroughKills(t *testing.T) {
	slow.Test(t)
	l := newLife(t)
	l.run("further", "--until-end") // creates the topics
	other := &life{t: t, config: l.config, dir: t.TempDir()}
	t.Cleanup(func() { other.process.Kill() })
	processes := []*life{l, other}
	for _, p := range processes {
		p.start("further")
	}

	w, err := stream.NewWriter(l.config, l.to.flights)
	l.must(err)
	defer w.Close()
	for round, flights := range slices.Collect(slices.Chunk(l.flights, len(l.flights)/4+1)) {
		var writing errgroup.Group
		writing.Go(func() error { return trickle(t.Context(), w, flights) })
		l.awaitCountAt(flights[len(flights)/4].Departure)
		victim := processes[round%2]
		victim.process.Kill()
		victim.start("further")
		l.must(writing.Wait())
	}
	for _, p := range processes {
		p.process.Kill()
	}
	l.run("further", "--until-end")

	rows := lines(l, windowResults, false, windowLine)
	for _, name := range furtherTables {
		rows = append(rows, lines(l, rowsTopic(name), true, rowLine(name))...)
	}
	rows = slices.DeleteFunc(rows, func(row string) bool { return row == "" })
	compareRows(t, strings.Join(rows, "\n")+"\n", unpack(t, "data/further-answers.txt.gz"))
}

// trickle writes about 1,000 flights per second, keyed by aircraft.
func trickle(ctx context.Context, w *stream.Writer[string, Flight], flights []Flight) error {
	tick := time.Tick(20 * time.Millisecond)
	for batch := range slices.Chunk(flights, 20) {
		var records []*topology.Record[string, Flight]
		for _, f := range batch {
			records = append(records, &topology.Record[string, Flight]{Key: f.Aircraft, Value: f})
		}
		if err := w.WriteRecords(ctx, records...); err != nil {
			return err
		}
		<-tick
	}
	return nil
}

// awaitCountAt waits until the app has committed a count for a flight that departs at the given time or later.
func (l *life) awaitCountAt(departure time.Time) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), await.Timeout)
	defer cancel()
	for r, err := range stream.Read(ctx, l.config, rowsTopic("count")) {
		l.must(err)
		if !r.Time.Before(departure) {
			return
		}
	}
	l.t.Fatalf("the app hasn't reached %v", departure)
}
