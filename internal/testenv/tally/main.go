// Command tally is the stream app that broker/internal/chaos runs on brokers under faults. The two programs share no
// code, but they agree on these topics:
//
//	input      records "producer/number word"
//	copied     each record of input
//	counts     word -> number of records with it, at each change
//	windows    word and window of 5 s, by timestamp -> the same
//
// Counts are eight big-endian bytes. The key of a window is the word and the start of the window in milliseconds, also
// as eight bytes. The app is called tally, its stores are word-counts and window-counts, and its repartition topic is
// by-word.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

const window = 5 * time.Second

// lateness is longer than any delay, so all records count.
const lateness = time.Hour

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "tally:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	flags := flag.NewFlagSet("tally", flag.ContinueOnError)
	brokers := flags.String("brokers", "127.0.0.1:9092", "addresses, separated by commas")
	instance := flags.String("instance", "", "id of a static member of the group; none when empty")
	dir := flags.String("dir", "", "directory of the stores; in memory when empty")
	standbys := flags.Int("standbys", 0, "warm copies of each task's state")
	if err := flags.Parse(args); err != nil {
		return err
	}
	p, err := tally()
	if err != nil {
		return err
	}
	app, err := stream.New(p, stream.Config{
		AppID: "tally", Bootstrap: strings.Split(*brokers, ","), InstanceID: *instance, StateDir: *dir, StandbyReplicas: *standbys, Workers: 2,
		CommitInterval: 40 * time.Millisecond, CheckpointInterval: 500 * time.Millisecond,
		SessionTimeout: 3 * time.Second, TransactionTimeout: 4 * time.Second, TuneGC: true,
		Logger: zerolog.New(os.Stderr).Level(zerolog.InfoLevel).With().Timestamp().Logger(),
	})
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	return app.Run(ctx)
}

// tally builds a topology that copies its input and counts words.
func tally() (*topology.Plan, error) {
	t := topology.New()
	input := t.From(topology.NewTopic("input", serde.String, serde.String))
	input.To(topology.NewTopic("copied", serde.String, serde.String))
	words := input.GroupBy("by-word", word, topology.Partitions(4))
	words.Count("word-counts").To(topology.NewTopic("counts", serde.String, serde.Int64))
	windows := words.Window(topology.Tumbling(window).Grace(lateness)).Count("window-counts")
	windows.To(topology.NewTopic("windows", serde.Windowed(serde.String, window), serde.Int64))
	return t.Build()
}

// word returns the part of value after the first space.
func word(value string) string {
	_, word, _ := strings.Cut(value, " ")
	return word
}
