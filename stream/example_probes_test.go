package stream_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A service with its own HTTP server can answer Kubernetes probes.
func ExampleApp_ReadyHandler() {
	t := topology.New()
	t.From(topology.NewTopic("orders", serde.String, serde.String)).GroupByKey().Count("orders-of")
	plan, err := t.Build()
	if err != nil {
		panic(err)
	}
	app, err := stream.New(plan, stream.Config{AppID: "shop", Bootstrap: []string{"localhost:9092"}})
	if err != nil {
		panic(err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /livez", app.LiveHandler())
	mux.Handle("GET /readyz", app.ReadyHandler())

	for _, path := range []string{"/livez", "/readyz"} {
		response := httptest.NewRecorder()
		mux.ServeHTTP(response, httptest.NewRequest(http.MethodGet, path, nil))
		fmt.Print(response.Code, " ", response.Body)
	}
	// Output:
	// 200 ok
	// 503 stream: the app is not ready: its state is created
}

// A service can report its own problems together with the app's.
func ExampleApp_AddCheck() {
	t := topology.New()
	t.From(topology.NewTopic("orders", serde.String, serde.String)).GroupByKey().Count("orders-of")
	plan, err := t.Build()
	if err != nil {
		panic(err)
	}
	app, err := stream.New(plan, stream.Config{AppID: "shop", Bootstrap: []string{"localhost:9092"}})
	if err != nil {
		panic(err)
	}
	app.AddCheck(func() []report.Problem {
		// A real check would return nil while all is well.
		return []report.Problem{{Kind: "out-of-space", Subject: "invoices", Detail: "the spool directory is 95% full"}}
	})

	for _, p := range app.Health().Problems {
		fmt.Println(p.Kind, p.Subject, p.Detail)
	}
	// Output: out-of-space invoices the spool directory is 95% full
}
