package stream_test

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
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type Payment struct {
	City  string
	Cents int64
}

var payments = topology.NewTopic("payments", serde.String, serde.JSON[Payment]())

func countPayments(t *topology.Topology) *topology.Table[string, int64] {
	return t.From(payments).GroupBy("by-city", func(p Payment) string { return p.City }).Count("payments")
}

func ExampleAfter() {
	t := topology.New()
	cities := countPayments(t)
	program.Main("shop", t, program.Serve(func(_ context.Context, r *program.Running) error {
		r.Mux.Handle("GET /cities/{city}", showCity(r.App.Table(cities)))
		return nil
	}))
}

func showCity(cities *stream.View[string, int64]) http.HandlerFunc {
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

// A program that doesn't run the app waits for its sink before it reads the database.
func ExampleWaiter() {
	var db *sql.DB // the sink's database
	ctx := context.Background()
	position := stream.Position{Topic: "payments", Partition: 3, Offset: 1042}

	waiter, err := stream.NewWaiter(stream.Config{AppID: "report", Bootstrap: []string{"127.0.0.1:9092"}})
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
