package stream_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// exampleCluster starts a broker with a topic for an example.
func exampleCluster(topic string) (config stream.Config, stop func()) {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "example-")
	if err != nil {
		panic(err)
	}
	b, err := broker.Start(ctx, broker.Config{DataDir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		panic(err)
	}
	c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	if err := c.CreateTopics(ctx, client.NewTopic{Name: topic, Partitions: 1, Replication: 1}); err != nil {
		panic(err)
	}
	return stream.Config{Bootstrap: []string{b.Addr()}}, func() {
		_ = b.Close()
		_ = os.RemoveAll(dir)
	}
}

// This HTTP handler writes an order, and responds once the order is durable.
func ExampleWriter() {
	config, stop := exampleCluster("orders")
	defer stop()

	type Order struct{ Product string }
	orders, err := stream.NewWriter(config, topology.NewTopic("orders", serde.String, serde.JSON[Order]()))
	if err != nil {
		panic(err)
	}
	defer orders.Close()
	handler := func(w http.ResponseWriter, r *http.Request) {
		if err := orders.Write(r.Context(), r.FormValue("id"), Order{Product: r.FormValue("product")}); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ordered")
	}

	answer := httptest.NewRecorder()
	handler(answer, httptest.NewRequest("POST", "/orders?id=o-17&product=tea", nil))
	fmt.Print(answer.Body)
	// Output: ordered
}

// A script prints what a topic contains.
func ExampleRead() {
	config, stop := exampleCluster("words")
	defer stop()
	ctx := context.Background()
	words := topology.NewTopic("words", serde.String, serde.Int64)
	w, err := stream.NewWriter(config, words)
	if err != nil {
		panic(err)
	}
	defer w.Close()
	for i, word := range strings.Fields("to be or not") {
		if err := w.Write(ctx, word, int64(i)); err != nil {
			panic(err)
		}
	}

	for r, err := range stream.Read(ctx, config, words, stream.UntilEnd()) {
		if err != nil {
			panic(err)
		}
		fmt.Println(r.Key, r.Value)
	}
	// Output:
	// to 0
	// be 1
	// or 2
	// not 3
}

// A view looks up the latest value of a key in memory.
func ExampleTopicView() {
	config, stop := exampleCluster("customers")
	defer stop()
	ctx := context.Background()
	customers := topology.NewTopic("customers", serde.String, serde.String)
	w, err := stream.NewWriter(config, customers)
	if err != nil {
		panic(err)
	}
	defer w.Close()
	for _, city := range []string{"London", "Oslo"} {
		if err := w.Write(ctx, "ada", city); err != nil {
			panic(err)
		}
	}

	view, err := stream.OpenTopicView(ctx, config, customers)
	if err != nil {
		panic(err)
	}
	defer view.Close()
	fmt.Println(view.Get("ada"))
	// Output: Oslo true <nil>
}
