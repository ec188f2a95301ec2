//go:build linux

package main

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jszwec/csvutil"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/moving"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/postgres"
)

func TestMoveToLeat(t *testing.T)  { move(t, moving.Leat(t)) }
func TestMoveToKafka(t *testing.T) { move(t, moving.Kafka(t)) }

// move runs the first half of the week on the program's embedded broker, and the rest on a cluster. The results must
// match the batch query, including a PostgreSQL table with one row per departure.
func move(t *testing.T, cluster string) {
	slow.Test(t)
	db := pgtest.New(t)
	dir := t.TempDir()
	address := brokertest.FreeAddress(t)
	l := &life{t: t, to: newTopics(4), config: stream.Config{Bootstrap: []string{address}}}
	l.must(csvutil.Unmarshal([]byte(unpack(t, "data/flights.csv.gz")), &l.flights))
	l.must(csvutil.Unmarshal([]byte(unpack(t, "data/weather.csv.gz")), &l.weather))
	*all = true
	type row struct{ Line string }
	run := func(ctx context.Context, arguments []string, parts ...program.Part) error {
		top := flightsTopology(l.to)
		top.From(l.to.departures).ToSink("lines", postgres.Insert(db.URL, "lines", func(key string, d Departure) row {
			return row{flightLine(&topology.Record[string, Departure]{Key: key, Value: d})}
		}, postgres.CreateTable()))
		p := program.New("flights", top, parts...)
		p.Args = append([]string{"--data-dir", t.TempDir(), "--listen", address, "--http="}, arguments...)
		p.Stdout = t.Output()
		p.Stderr = t.Output()
		return p.Run(ctx)
	}
	// feedOwnBroker writes input while the program is stopped.
	feedOwnBroker := func(before string) {
		b := brokertest.Start(t, brokertest.Dir(dir+"/broker"))
		defer b.Stop()
		l.config.Bootstrap = []string{b.Addr()}
		l.feed(before)
		l.config.Bootstrap = []string{address}
	}

	l.must(run(t.Context(), []string{"--data-dir", dir, "--until-end"})) // creates the topics
	feedOwnBroker("2013-01-04T13:20:00Z")
	ctx, stop := context.WithCancel(t.Context())
	l.must(run(ctx, []string{"--data-dir", dir}, program.Go(func(ctx context.Context, r *program.Running) error {
		defer stop()
		n := 0
		for _, err := range stream.Read(ctx, r.Config, l.to.departures) {
			n++
			if err != nil || n == l.fed*3/4 { // stop while the rest is still in flight
				return err
			}
		}
		return nil
	})))
	feedOwnBroker("2013-01-06T13:20:00Z")

	guide := moving.Read(t, dir, cluster)
	l.must(run(t.Context(), guide.Save))
	l.must(run(t.Context(), guide.Restore))
	if err := run(t.Context(), []string{"--data-dir", dir, "--until-end"}); err == nil || !strings.Contains(err.Error(), "has moved to another cluster") {
		t.Errorf("on its own broker, the program ended with %v", err)
	}
	l.config.Bootstrap = []string{cluster}
	l.feed("2014-01-01T00:00:00Z")
	l.must(run(t.Context(), append(guide.Continue, "--until-end")))

	answers := unpack(t, "data/answers.txt.gz")
	compareRows(t, l.rows(), answers)
	var departures strings.Builder
	for line := range strings.Lines(answers) {
		if strings.HasPrefix(line, "flight ") {
			fmt.Fprint(&departures, line)
		}
	}
	compareRows(t, strings.Trim(db.Query(t, `SELECT string_agg(line || E'\n', '') FROM lines`), "[]"), departures.String())
}
