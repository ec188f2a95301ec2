package admin_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
)

// This example previews the consequences of rewinding a stopped app without state by one day, and then resets it.
func ExampleReset() {
	ctx := context.Background()
	config := stream.Config{AppID: "orders", Bootstrap: []string{"127.0.0.1:9092"}}
	options := admin.ResetOptions{Time: time.Now().Add(-24 * time.Hour), DryRun: true}

	planned, err := admin.Reset(ctx, config, options)
	if err != nil {
		log.Fatal(err)
	}
	for _, warning := range planned.Warnings() {
		fmt.Println(warning)
	}

	options.DryRun = false
	if _, err := admin.Reset(ctx, config, options); err != nil {
		log.Fatal(err)
	}
}

// After fixing a bug, have the app reprocess the records that failed.
func ExampleRedrive() {
	config := stream.Config{AppID: "orders", Bootstrap: []string{"127.0.0.1:9092"}}
	done, err := admin.Redrive(context.Background(), config, "orders-dead", admin.RedriveOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(done.Redriven, "dead letters will be reprocessed")
}

// Move a stopped app to another cluster.
func ExampleSave() {
	ctx := context.Background()
	config := stream.Config{AppID: "orders", Bootstrap: []string{"old:9092"}}
	if _, err := admin.Save(ctx, config, "moving", admin.SaveOptions{Retire: true, WholeTopics: true}); err != nil {
		log.Fatal(err)
	}
	config.Bootstrap = []string{"new:9092"}
	if _, err := admin.Restore(ctx, config, "moving", admin.RestoreOptions{}); err != nil {
		log.Fatal(err)
	}
}

// This example undoes a deploy. It first lists the outputs that will receive duplicate results.
func ExampleRestore() {
	ctx := context.Background()
	config := stream.Config{Bootstrap: []string{"127.0.0.1:9092"}}
	planned, err := admin.Restore(ctx, config, "before-deploy", admin.RestoreOptions{DryRun: true})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(planned.Outputs)
	if _, err := admin.Restore(ctx, config, "before-deploy", admin.RestoreOptions{}); err != nil {
		log.Fatal(err)
	}
}
