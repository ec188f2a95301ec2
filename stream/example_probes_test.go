package stream_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/leatlog/leat/stream"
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
