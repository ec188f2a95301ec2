//go:build linux

// Command soak runs a stream app under faults of everyday operation. Two processes run an app with a repartition topic,
// a join, a window and a store on a broker with hostile defaults. Meanwhile topics get more partitions or are deleted
// and created again, functions are slow or fail, disks fill up, and processes die. Some clocks are wrong, some records
// are invalid or damaged, and one key has half of all records. The test also deploys another version of the topology,
// resets the app to a time, and redrives the dead letters of every kind of operator.
//
//	go run ./stream/internal/soak --duration 10m --seed 1
//
// At the end, the output must equal a plain loop over the input. Missing records must be in the dead-letter topic, or at
// offsets that the app reported as lost. Otherwise the exit status is 1.
//
// The seed determines the faults and their times, but not the exact moment in the app's work. --without omits faults, to
// find the one that matters. Full disks need root.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	run, args := soak, os.Args[1:]
	if len(args) > 0 && args[0] == "app" {
		run, args = runApp, args[1:]
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, args); err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
}

// soak runs the processes, the load and the faults, and compares.
func soak(ctx context.Context, args []string) (err error) {
	flags := flag.NewFlagSet("soak", flag.ContinueOnError)
	duration := flags.Duration("duration", time.Minute, "how long the faults last")
	seed := flags.Uint64("seed", uint64(time.Now().UnixNano()%1_000_000), "seed of the faults")
	rate := flags.Int("rate", 300, "number of records per second")
	without := flags.String("without", "", "faults to omit, separated by commas: "+strings.Join(faultNames(), ", "))
	patience := flags.Duration("patience", time.Minute, "how long to wait without progress after the faults")
	if err := flags.Parse(args); err != nil {
		return err
	}
	left := strings.Split(*without, ",")
	for _, name := range left {
		if name != "" && !slices.Contains(faultNames(), name) {
			return fmt.Errorf("--without %s: there is no such fault: use some of %s", name, strings.Join(faultNames(), ", "))
		}
	}
	dir, err := os.MkdirTemp("", "leat-soak")
	if err != nil {
		return err
	}
	fmt.Printf("seed %d; to repeat: go run ./stream/internal/soak --duration %v --seed %d --without %q\n", *seed, *duration, *seed, *without)
	w := &world{dir: dir, random: rand.New(rand.NewPCG(*seed, 0)), rate: *rate, without: left, begin: time.Now(), patience: *patience, longer: true}
	defer func() {
		err = errors.Join(err, w.close())
		if err == nil {
			err = os.RemoveAll(dir)
		} else {
			fmt.Println("the logs are in", filepath.Join(dir, "*.log"))
		}
	}()
	if err := w.start(ctx); err != nil {
		return err
	}
	if err := w.inject(ctx, *duration); err != nil {
		return err
	}
	return w.compare(ctx)
}
