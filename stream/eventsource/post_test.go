package eventsource_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/leatlog/leat/stream/eventsource"
)

func ExamplePost() {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Println(r.Header.Get("Idempotency-Key"), r.Header.Get("X-Correlation-Id"))
		fmt.Fprint(w, `{"Number":7}`)
	}))
	defer service.Close()

	type Receipt struct{ Number int }
	charge := eventsource.Post[Withdraw, Receipt](service.Client(), service.URL) // pass this to Entity.Call

	ctx := eventsource.WithMetadata(context.Background(), eventsource.Correlation, "visit-4")
	fmt.Println(charge(ctx, eventsource.Request[Withdraw]{ID: "call-1", Data: Withdraw{30}}))
	// Output:
	// call-1 visit-4
	// {7} <nil>
}

func TestPostTellsFinalAnswersFromFailures(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:])
		w.Header().Set("Location", "/200")
		w.WriteHeader(status)
	}))
	defer service.Close()
	ctx := eventsource.WithMetadata(t.Context(), "tracestate", "two\nlines")
	for status, want := range map[int]string{
		200: "done", 204: "done", 307: "done", 302: "repeated", 402: "final", 422: "final", 401: "repeated", 409: "repeated", 429: "repeated", 503: "repeated",
	} {
		_, err := eventsource.Post[int, int](service.Client(), fmt.Sprint(service.URL, "/", status))(ctx, eventsource.Request[int]{ID: "a"})
		got := "repeated"
		if err == nil {
			got = "done"
		} else if failure, ok := errors.AsType[eventsource.StatusError](err); ok && err == eventsource.Reject(failure) {
			got = "final"
		}
		if got != want {
			t.Errorf("status %d is %s, want %s: %v", status, got, want, err)
		}
	}
}
