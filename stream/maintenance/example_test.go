package maintenance_test

import (
	"context"
	"flag"
	"fmt"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/maintenance"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func Example() {
	t := topology.New()
	t.From(topology.NewTopic("orders", serde.String, serde.String)).GroupByKey().Count("counts")
	plan, err := t.Build()
	if err != nil {
		panic(err)
	}

	for _, arguments := range [][]string{{}, {"--accept-lost-records"}, {"--plan", "--reset"}} {
		set := flag.NewFlagSet("shop", flag.ExitOnError) // or flag.CommandLine
		bootstrap := set.String("kafka", "localhost:9092", "address of a broker")
		commands := maintenance.AddFlags(set)
		if err := set.Parse(arguments); err != nil {
			panic(err)
		}

		config := stream.Config{AppID: "shop", Bootstrap: []string{*bootstrap}}
		if done, err := commands.Run(context.Background(), plan, &config); done {
			fmt.Printf("exit with status %d: %v\n", maintenance.ExitStatus(err), err)
		} else {
			fmt.Println("start the app with AcceptLostRecords", config.AcceptLostRecords)
		}
	}
	// Output:
	// start the app with AcceptLostRecords false
	// start the app with AcceptLostRecords true
	// exit with status 1: --plan does not start the app: leave out --reset and --drain
}
