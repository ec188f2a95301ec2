package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The tutorial does not show this test. It does what the reader does by hand in steps 5 to 7.
func TestRevenueOverHTTP(t *testing.T) {
	top := topology.New()
	running := make(chan *program.Running, 1)
	p := program.New("cafe", top, serve(build(top)), program.Go(func(ctx context.Context, r *program.Running) error {
		err := r.AwaitReady(ctx)
		running <- r
		return err
	}))
	p.Args = []string{"--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"}
	p.Stderr = io.Discard
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	var r *program.Running
	select {
	case err := <-ended:
		t.Fatal(err)
	case r = <-running:
	}
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()

	for _, line := range [][2]string{{"prices", "400"}, {"sales", `{"cups":"two"}`}, {"sales", `{"shop":"park","cups":2}`}} {
		if err := r.App.Writer(topology.NewTopic(line[0], serde.String, serde.String)).Write(ctx, "latte", line[1]); err != nil {
			t.Fatal(err)
		}
	}
	await.True(t, "the revenue of the valid sale", func() bool {
		response := httptest.NewRecorder()
		r.Mux.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/revenue/park", nil))
		return response.Body.String() == "800\n"
	})
	letters := 0
	for _, err := range stream.Read(ctx, r.Config, topology.NewTopic("bad-sales", serde.String, serde.String), stream.UntilEnd()) {
		if err != nil {
			t.Fatal(err)
		}
		letters++
	}
	if letters != 1 {
		t.Errorf("got %d dead letters, want 1", letters)
	}
}
