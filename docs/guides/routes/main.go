// Command routes is a web server that measures its own requests. See README.md.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/postgres"
)

// requests holds one event per request, keyed by route.
var requests = topology.NewTopic("requests", serde.String, serde.JSON[Request](), topology.Retention(24*time.Hour))

func (s Stats) add(r Request) Stats {
	s.Requests++
	if r.Status >= 500 {
		s.Errors++
	}
	s.Durations.Add(float64(r.Duration))
	return s
}

func newRow(k topology.WindowedKey[string], s Stats) row {
	p99 := time.Duration(s.Durations.Quantile(0.99))
	return row{k.StartTime(), k.Key, s.Requests, s.Errors, float64(p99.Microseconds()) / 1000}
}

// measure returns the topology and its table of stats per route and minute.
func measure() (*topology.Topology, *topology.WindowedTable[string, Stats]) {
	t := topology.New()
	return t, t.From(requests).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(10*time.Second)).
		Aggregate("stats", Stats.add, topology.Retention(time.Hour))
}

func main() {
	t, stats := measure()
	if url := os.Getenv("DATABASE_URL"); url != "" {
		stats.ToSink("database", postgres.Upsert(url, "route_stats", newRow, postgres.CreateTable()))
	}
	program.Main("routes", t, program.Serve(func(ctx context.Context, r *program.Running) error {
		s := server{ctx, r, r.App.Writer(requests), r.App.WindowedTable(stats)}
		s.handle("GET /{$}", s.page)
		s.handle("GET /stats", s.json)
		s.handle("GET /work", work)
		go func() {
			if r.AwaitReady(ctx) == nil {
				fmt.Fprintln(r.Stdout, "Open", r.URL)
			}
		}()
		return nil
	}))
}
