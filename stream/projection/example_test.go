package projection_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/projection"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
)

type Payment struct {
	City  string
	Cents int64
}

var payments = topology.NewTopic("payments", serde.String, serde.JSON[Payment]())

// service stands for the rest of the program, which writes the payments.
var service = topology.New()

func countPayments(t *topology.Topology) *topology.Table[string, int64] {
	return t.From(payments).GroupBy("by-city", func(p Payment) string { return p.City }).Count("payments")
}

func sumPayments(t *topology.Topology) *topology.Table[string, int64] {
	byCity := t.From(payments).GroupBy("by-city", func(p Payment) string { return p.City })
	return byCity.Aggregate("cents", func(sum int64, p Payment) int64 { return sum + p.Cents })
}

func Example() {
	cities := projection.New("cities", projection.Table(1, countPayments))
	program.Main("shop", service, program.Serve(func(ctx context.Context, r *program.Running) error {
		r.Mux.Handle("GET /cities/{city}", showCity(cities))
		r.PagesAdded()
		return cities.Run(ctx, r.Config)
	}))
}

func showCity(cities *projection.Projection[string, int64]) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
		defer cancel()
		var n int64
		position, err := stream.ParsePosition(r.URL.Query().Get("after"))
		if err == nil {
			n, _, err = cities.Get(ctx, r.PathValue("city"), stream.After(position))
		}
		switch {
		case errors.Is(err, stream.ErrInvalidPosition):
			http.Error(w, err.Error(), http.StatusBadRequest)
		case err != nil:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		default:
			fmt.Fprintln(w, n)
		}
	}
}

// Version 1 answers until version 2 has caught up.
func ExampleNew() {
	changed := projection.New("cities",
		projection.Table(1, countPayments),
		projection.Table(2, sumPayments),
	)

	log.Fatal(changed.Run(context.Background(), stream.Config{Bootstrap: []string{"127.0.0.1:9092"}, StateDir: "/var/lib/cities"}))
}

// These stand for a database, and for postgres.Upsert with one of its tables.
var (
	db      *sql.DB
	tableV2 sink.Target[string, int64]
)

func ExampleSink() {
	report := projection.New("report",
		projection.Sink(2, func(t *topology.Topology) { sumPayments(t).ToSink("rows", tableV2) }).
			OnTakeover(func(ctx context.Context) error {
				_, err := db.ExecContext(ctx, "CREATE OR REPLACE VIEW report AS SELECT * FROM report_v2")
				return err
			}),
	)

	log.Fatal(report.Run(context.Background(), stream.Config{Bootstrap: []string{"127.0.0.1:9092"}}))
}

// A program that does not run the projection waits for the app of a version.
func Example_anotherProgram() {
	ctx := context.Background()
	position := stream.Position{Topic: "payments", Partition: 3, Offset: 1042}

	waiter, err := stream.NewWaiter(stream.Config{AppID: "report-v2", Bootstrap: []string{"127.0.0.1:9092"}})
	if err != nil {
		log.Fatal(err)
	}
	defer waiter.Close()

	var cents int64
	if err = waiter.Await(ctx, position); err == nil {
		err = db.QueryRowContext(ctx, "SELECT cents FROM report WHERE city = 'Oslo'").Scan(&cents)
	}

	fmt.Println(cents, err)
}
