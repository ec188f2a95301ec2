package postgres_test

import (
	"fmt"
	"os"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/postgres"
)

// A complete program that keeps the number of requests for each route and minute in a table.
func Example() {
	type row struct {
		Route    string    `db:",key"`
		Minute   time.Time `db:",key"`
		Requests int64
	}
	newRow := func(k topology.WindowedKey[string], n int64) row { return row{k.Key, k.StartTime(), n} }

	t := topology.New()
	requests := t.From(topology.NewTopic("requests", serde.String, serde.String))
	counts := requests.GroupByKey().Window(topology.Tumbling(time.Minute).Grace(10 * time.Second)).Count("counts")
	counts.ToSink("traffic", postgres.Upsert(os.Getenv("DATABASE_URL"), "traffic", newRow, postgres.CreateTable()))
	program.Main("routes", t)
}

// Build reports mistakes without a database.
func ExampleUpsert_mistakes() {
	type user struct{ ID, Name string }
	newUser := func(id, name string) user { return user{id, name} }

	t := topology.New()
	names := t.From(topology.NewTopic("names", serde.String, serde.String))
	names.ToSink("users", postgres.Upsert("postgres://localhost/shop", "users", newUser))
	names.ToSink("history", postgres.Insert("postgres://localhost/shop", "history", func(_, name string) string { return name }))
	_, err := t.Build()
	fmt.Println(err)
	// Output:
	// topology: 2 mistakes in the program:
	// 	example_test.go:37: operator "users": postgres_test.user has no key for Upsert: tag its key fields with `db:",key"`
	// 	example_test.go:38: operator "history": string has no columns: use a struct with exported fields
}
