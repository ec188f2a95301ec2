// Command routes is a web service that measures its own requests. It has its own flags, logger, HTTP server and shutdown,
// so it doesn't use package program. See README.md.
package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/console"
	"github.com/leatlog/leat/stream/maintenance"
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
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, flag.CommandLine, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(maintenance.ExitStatus(err))
}

func run(ctx context.Context, flags *flag.FlagSet, arguments []string) error {
	address := flags.String("listen", "127.0.0.1:8080", "`HOST:PORT` of the HTTP server")
	bootstrap := flags.String("bootstrap", "127.0.0.1:9092", "`HOST:PORT` of a Leat or Kafka broker")
	stateDir := flags.String("state-dir", "", "`DIR` for the app's state (default: keep it in memory)")
	commands := maintenance.AddFlags(flags)
	if err := flags.Parse(arguments); err != nil {
		return err
	}

	t, stats := measure()
	if url := os.Getenv("DATABASE_URL"); url != "" {
		stats.ToSink("database", postgres.Upsert(url, "route_stats", newRow, postgres.CreateTable()))
	}
	plan, err := t.Build()
	if err != nil {
		return err
	}
	metrics := prometheus.NewRegistry()
	config := stream.Config{
		AppID: "routes", Bootstrap: []string{*bootstrap}, StateDir: *stateDir, MemoryBytes: 128 << 20,
		Query: stream.QueryPort{Token: os.Getenv("LEAT_QUERY_TOKEN")}, Logger: stream.Slog(slog.Default()), Metrics: metrics,
	}
	if commands.Command() == "" { // commands such as --plan must leave the cluster alone
		if _, err := admin.CreateTopics(ctx, plan, config, admin.CreateTopicsOptions{}); err != nil {
			return err
		}
	}
	if done, err := commands.Run(ctx, plan, &config); done {
		return err
	}

	app, err := stream.New(plan, config)
	if err != nil {
		return err
	}
	login := login{password: os.Getenv("ADMIN_PASSWORD")}
	if login.password == "" {
		login.password = rand.Text()
		fmt.Println("The password for /admin/ is", login.password)
	}
	pages, err := console.New(plan, config, console.Options{Prefix: "/admin/leat", User: login.userOf})
	if err != nil {
		return err
	}

	s := server{http.NewServeMux(), app.Writer(requests), app.WindowedTable(stats)}
	s.handle("GET /{$}", s.page)
	s.handle("GET /stats", s.json)
	s.handle("GET /work", work)
	s.mux.Handle("GET /livez", app.LiveHandler())
	s.mux.Handle("GET /readyz", app.ReadyHandler())
	s.mux.Handle("GET /admin/health", login.require(app.HealthHandler()))
	s.mux.Handle("GET /admin/metrics", login.require(promhttp.HandlerFor(metrics, promhttp.HandlerOpts{})))
	s.mux.Handle("/admin/leat/", login.require(pages))

	l, err := net.Listen("tcp", *address)
	if err != nil {
		return err
	}
	fmt.Printf("Open http://%s\n", l.Addr())
	web := newHTTPServer(s.mux, l.Addr())
	web.RegisterOnShutdown(pages.Close)
	return serve(ctx, web, l, app.Run)
}
