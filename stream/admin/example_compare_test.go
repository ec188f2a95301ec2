package admin_test

import (
	"context"
	"fmt"
	"os"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

// This example checks whether a topology can be deployed. The embedded broker stands in for your cluster.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "example-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	b, err := broker.Start(ctx, broker.Config{DataDir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		panic(err)
	}
	defer b.Close()

	t := topology.New()
	t.FromSource("logs", file.Lines("*.log")).To(topology.NewTopic("lines", serde.String, serde.String))
	plan, err := t.Build()
	if err != nil {
		panic(err)
	}
	comparison, err := admin.ComparePlan(ctx, plan, stream.Config{AppID: "logs", Bootstrap: []string{b.Addr()}})
	if err != nil {
		panic(err)
	}
	fmt.Println("compatible:", comparison.Compatible())
	// Output: compatible: true
}

func ExampleCreateTopics() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "example-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	b, err := broker.Start(ctx, broker.Config{DataDir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		panic(err)
	}
	defer b.Close()

	t := topology.New()
	orders := topology.NewTopic("orders", serde.String, serde.String, topology.Partitions(2))
	t.From(orders).GroupByKey().Count("counts").To(topology.NewTopic("totals", serde.String, serde.Int64, topology.Compacted()))
	plan, err := t.Build()
	if err != nil {
		panic(err)
	}
	for range 2 {
		report, err := admin.CreateTopics(ctx, plan, stream.Config{AppID: "shop", Bootstrap: []string{b.Addr()}}, admin.CreateTopicsOptions{})
		if err != nil {
			panic(err)
		}
		fmt.Println("created:", report.Topics)
	}
	// Output:
	// created: [orders totals]
	// created: []
}
