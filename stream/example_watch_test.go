package stream_test

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A program waits until an order has been shipped.
func ExampleView_Watch() {
	config, stop := exampleCluster("statuses")
	defer stop()
	config.AppID = "tracker"
	updates := topology.NewTopic("statuses", serde.String, serde.String)
	top := topology.New()
	statuses := top.From(updates).ToTable("statuses")
	plan, err := top.Build()
	if err != nil {
		panic(err)
	}
	app, err := stream.New(plan, config)
	if err != nil {
		panic(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- app.Run(ctx) }()

	for change, err := range app.Table(statuses).Watch(ctx, "o-17") {
		if err != nil {
			panic(err)
		}
		if change.Kind == stream.ChangeSynced {
			fmt.Println("watching")
			if err := app.Writer(updates).Write(ctx, "o-17", "shipped"); err != nil {
				panic(err)
			}
		}
		if change.Kind == stream.ChangePut {
			fmt.Println(change.Key, "is", change.Value)
			break
		}
	}
	cancel()
	if err := <-ended; err != nil {
		panic(err)
	}
	// Output:
	// watching
	// o-17 is shipped
}
