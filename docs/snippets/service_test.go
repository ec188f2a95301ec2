package snippets

import (
	"context"
	"crypto/subtle"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/console"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/maintenance"
	"github.com/leatlog/leat/topology"
)

// This file has the code of docs/guides/service.md. service_run_test.go tests it.

type (
	Cart    struct{ Items []string }
	AddItem struct{ Item string }
	Added   AddItem
)

var carts = eventsource.New[Cart]("carts").
	Command(func(_ Cart, d *eventsource.Decision, c AddItem) error { return d.Record(Added(c)) }).
	Event(func(c Cart, e Added) Cart { return Cart{append(c.Items, e.Item)} })

func itemOf(e eventsource.Event) string {
	added, _ := e.Data.(Added)
	return added.Item
}

func run(ctx context.Context, flags *flag.FlagSet, arguments []string) error {
	mux := http.NewServeMux()
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	flags.StringVar(&server.Addr, "listen", ":8080", "address of the HTTP server")
	commands := maintenance.AddFlags(flags)
	if err := flags.Parse(arguments); err != nil {
		return err
	}

	// Describe the app: an entity, and a read model that counts how often each item was added.
	t := topology.New()
	eventsource.Add(t, carts)
	popularity := t.From(carts.Events()).GroupBy("by-item", itemOf).Count("popularity")
	plan, err := t.Build()
	if err != nil {
		return err
	}
	config := stream.Config{AppID: "shop", Bootstrap: []string{os.Getenv("KAFKA")}, StateDir: os.Getenv("STATE_DIR"),
		MemoryBytes: 256 << 20, Logger: stream.Slog(slog.Default()), Metrics: prometheus.DefaultRegisterer}

	// Carry out --plan, --replay or another maintenance flag.
	if done, err := commands.Run(ctx, plan, &config); done {
		return err
	}

	// Create the app, and add its routes.
	app, err := stream.New(plan, config)
	if err != nil {
		return err
	}
	client := carts.Client(config, app)
	defer client.Close()
	mux.Handle("POST /carts/{key}/items", client.Handler[AddItem]())
	mux.Handle("GET /items/{item}/popularity", showCount(app.Table(popularity)))

	// Add the console.
	pages, err := console.New(plan, config, console.Options{Prefix: "/admin/leat", User: adminOf})
	if err != nil {
		return err
	}
	server.RegisterOnShutdown(pages.Close)
	mux.Handle("/admin/leat/", requireAdmin(pages))

	addMonitoring(mux, app)
	return serve(ctx, server, app.Run)
}

func showCount(counts *stream.View[string, int64]) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		count, _, err := counts.Get(r.Context(), r.PathValue("item"))
		if err != nil {
			eventsource.WriteError(w, err)
			return
		}
		fmt.Fprintln(w, count)
	}
}

func addMonitoring(mux *http.ServeMux, app *stream.App) {
	mux.Handle("GET /livez", app.LiveHandler())
	mux.Handle("GET /readyz", app.ReadyHandler())
	mux.Handle("GET /admin/health", requireAdmin(app.HealthHandler()))
	mux.Handle("GET /admin/metrics", requireAdmin(promhttp.Handler()))
}

// serve runs the server and a worker until ctx is done or one of them fails.
func serve(ctx context.Context, server *http.Server, work func(context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	working, stopWork := context.WithCancel(context.WithoutCancel(ctx))
	group.Go(func() error { return work(working) })
	group.Go(func() error {
		if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	group.Go(func() error {
		<-ctx.Done()
		defer stopWork() // only after the requests in flight have finished
		grace, cancel := context.WithTimeout(working, 30*time.Second)
		defer cancel()
		return server.Shutdown(grace)
	})
	return group.Wait()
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

// adminOf returns the administrator's name, or "" if the request doesn't come from one.
func adminOf(r *http.Request) string {
	user, password, _ := r.BasicAuth()
	if password == "" || subtle.ConstantTimeCompare([]byte(password), []byte(os.Getenv("ADMIN_PASSWORD"))) != 1 {
		return ""
	}
	return user
}

func requireAdmin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if adminOf(r) == "" {
			w.Header().Set("WWW-Authenticate", `Basic realm="shop"`)
			http.Error(w, "log in first", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// The guide shows main, but the tests call run.
var _ = main
