package admin_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
)

// Reset a stopped app to yesterday, after a look at the consequences.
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

// After the fix of a bug, let the app process the records that it had put aside.
func ExampleRedrive() {
	config := stream.Config{AppID: "orders", Bootstrap: []string{"127.0.0.1:9092"}}
	done, err := admin.Redrive(context.Background(), config, "orders-dead", admin.RedriveOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(done.Redriven, "dead letters are processed again")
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

// Undo a deploy, after a look at the outputs that will get results again.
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
