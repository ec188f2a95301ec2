package stream_test

import (
	"fmt"
	"net/http"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A service with its own HTTP server can answer Kubernetes probes with Live and Ready.
func ExampleApp_Ready() {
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
	for path, probe := range map[string]func() error{"/livez": app.Live, "/readyz": app.Ready} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			if err := probe(); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			}
		})
	}
	fmt.Println(app.Live())
	fmt.Println(app.Ready())
	// Output:
	// <nil>
	// stream: the app is not ready: its state is created
}
