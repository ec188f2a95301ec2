package console_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/console"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// This service runs behind a proxy that logs administrators in, and passes on their names in a header. Only the proxy
// may be able to reach it.
func Example() {
	t := topology.New()
	t.From(topology.NewTopic("orders", serde.String, serde.String)).GroupByKey().Count("counts")
	plan, err := t.Build()
	if err != nil {
		panic(err)
	}
	config := stream.Config{AppID: "shop", Bootstrap: []string{"localhost:9092"}}

	userOf := func(r *http.Request) string { return r.Header.Get("X-Admin") }
	pages, err := console.New(plan, config, console.Options{Prefix: "/admin/leat", User: userOf})
	if err != nil {
		panic(err)
	}
	defer pages.Close()
	mux := http.NewServeMux()
	mux.Handle("/admin/leat/", pages)

	for _, user := range []string{"ada", ""} {
		request := httptest.NewRequest(http.MethodGet, "/admin/leat/static/console.css", nil)
		request.Header.Set("X-Admin", user)
		response := httptest.NewRecorder()
		mux.ServeHTTP(response, request)
		fmt.Printf("%q: %d\n", user, response.Code)
	}
	// Output:
	// "ada": 200
	// "": 403
}
