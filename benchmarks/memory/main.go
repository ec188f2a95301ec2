// Command memory measures the memory of apps.
//
//	go run -C benchmarks ./memory [-records N] [CASE...]
//	go run -C benchmarks ./memory -budget [-scale F] [-for DURATION] [LOAD...]
//	go run -C benchmarks ./memory -rebuild [-scale F]
//
// The first form checks that the heap does not grow with the length of a replay.
// For each case it writes N records, and then four times as many, to a broker in this process. A second process runs the app
// with the smallest budget until the end of the input, and reports its peak live heap. The command fails if the heap has grown
// noticeably, or if the app has not written the expected number of results. docs/operations/memory.md has the figures.
//
// The second form runs heavy loads with a budget of 512 MiB, and fails if a process needs more than 768 MiB. It also checks
// the CPU time and the disk space of an idle app with 256 stores. It needs Linux. docs/operations/memory.md has the figures.
// A load normally has a fixed input, which is written first. With -for, the input is written while the app runs, as fast as the
// app reads it.
//
// The third form processes a backlog, and then rebuilds the resulting table. It fails if the rebuild runs at less than 80 % of
// the backlog's speed, or exceeds its memory budget by more than a tenth. It needs Linux.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

// appFlag makes this command run as the app. It is followed by the case name, the broker's address and a directory.
const appFlag = "--app"

// appID is the name of the app and of its group.
const appID = "memory"

// smallestBudget is the stream.Config.MemoryBytes setting for the replay cases.
const smallestBudget = 16 << 20

// allowedGrowth is the tolerated heap difference between two runs, in MiB. The heap varies with commit sizes and
// prefetching. At the default record count, this allows 100 bytes per record.
const allowedGrowth = 15

func main() {
	var err error
	if len(os.Args) == 5 && os.Args[1] == appFlag {
		err = runApp(os.Args[2], os.Args[3], os.Args[4])
	} else {
		records := flag.Int("records", 50_000, "number of records of the shorter run")
		withBudget := flag.Bool("budget", false, "run the loads that must stay within their budget")
		withRebuild := flag.Bool("rebuild", false, "compare a rebuild with a backlog")
		scale := flag.Float64("scale", 1, "factor for the numbers of records and keys of a load")
		duration := flag.Duration("for", 0, "keep a load busy for this time, instead of writing a fixed number of records")
		flag.Parse()
		switch {
		case *withRebuild:
			err = checkRebuild(*scale)
		case *withBudget:
			err = checkBudget(*scale, *duration, flag.Args())
		default:
			err = compare(*records, flag.Args())
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "memory:", err)
		os.Exit(1)
	}
}

func compare(records int, names []string) error {
	for _, name := range names {
		if _, err := caseNamed(name); err != nil {
			return err
		}
	}
	fmt.Printf("greatest heap of the app + of Badger, and CPU time\n%-14s%15d records%15d records\n", "", records, 4*records)
	var grown []error
	for _, c := range cases {
		if len(names) > 0 && !slices.Contains(names, c.name) {
			continue
		}
		fmt.Printf("%-14s", c.name)
		var heaps [2]float64
		for i, n := range []int{records, 4 * records} {
			peak, cpu, err := measure(c, n)
			if err != nil {
				return fmt.Errorf("%s, %d records: %w", c.name, n, err)
			}
			heaps[i] = peak.app
			fmt.Printf(" %4.0f + %3.0f MiB %5.1f s", peak.app, peak.badger, cpu.Seconds())
		}
		fmt.Println()
		if heaps[1] > heaps[0]+allowedGrowth {
			grown = append(grown, fmt.Errorf("%s: the heap has grown from %.0f to %.0f MiB", c.name, heaps[0], heaps[1]))
		}
	}
	return errors.Join(grown...)
}

// measure runs a case on a new broker. It returns the greatest live heap of the app, and its CPU time.
func measure(r replay, records int) (peak heap, cpu time.Duration, err error) {
	c, err := startCluster(2)
	if err != nil {
		return peak, 0, err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	if err := writeInput(c.broker.Addr(), r, records); err != nil {
		return peak, 0, err
	}
	app, err := c.app(r.name)
	if err != nil {
		return peak, 0, err
	}
	var log bytes.Buffer
	app.Stderr = &log
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w; the log of the app:\n%s", err, &log)
		}
	}()
	report, err := app.Output()
	if err != nil {
		return peak, 0, err
	}
	if _, err := fmt.Sscan(string(report), &peak.app, &peak.badger); err != nil {
		return peak, 0, fmt.Errorf("the app has reported %q: %w", report, err)
	}
	return peak, app.ProcessState.UserTime() + app.ProcessState.SystemTime(), c.checkOutput(r.results(records), r.results(records))
}

// writeInput writes the records of a case.
func writeInput(address string, c replay, records int) error {
	w, err := stream.NewWriter(stream.Config{Bootstrap: []string{address}}, input)
	if err != nil {
		return err
	}
	defer w.Close()
	var batch []*record
	keys := []string{keyOfPartition(0), keyOfPartition(1)}
	for n := 0; n < records+2 && err == nil; n++ {
		value := strconv.Itoa(n)
		at := c.time(n)
		if n >= records {
			value, at = last, c.end
		}
		batch = append(batch, &record{Key: keys[n%2], Value: value, Time: time.UnixMilli(start).Add(at)})
		if len(batch) == 10_000 || n == records+1 {
			err = w.WriteRecords(context.Background(), batch...)
			batch = batch[:0]
		}
	}
	return err
}

// keyOfPartition returns a key that belongs to one of two partitions.
func keyOfPartition(partition int) string {
	for n := 0; ; n++ {
		if key := strconv.Itoa(n); client.PartitionOf([]byte(key), 2) == int32(partition) {
			return key
		}
	}
}

func withOutput(build func(*topology.Topology) *textStream) *topology.Topology {
	top := topology.New()
	build(top).To(output)
	return top
}

// runApp runs a load test until it is signaled, or a replay case to the end of its input. A replay case prints its
// peak heap sizes.
func runApp(name, address, dir string) error {
	run := func(top *topology.Topology, memory int64, workers int, flags ...string) error {
		p := program.New(appID, top, program.Configure(func(config *stream.Config) {
			config.MemoryBytes = memory
			config.Workers = workers
		}))
		p.Args = append([]string{"--bootstrap", address, "--data-dir", dir, "--http", ""}, flags...)
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		return p.Run(ctx)
	}
	if name == backlogRun || name == rebuildRun {
		var added atomic.Int64
		err := run(summarize(name, &added), rebuildBudget, 0, "--until-end")
		fmt.Print(added.Load())
		return err
	}
	if i := slices.IndexFunc(loads, func(l load) bool { return l.name == name }); i >= 0 {
		return run(withOutput(loads[i].build), budget, 0)
	}
	c, err := caseNamed(name)
	if err != nil {
		return err
	}
	debug.SetMemoryLimit(1 << 40) // the process will exceed this tiny budget anyway, so avoid constant GC
	stop := watchHeap()
	if err := run(withOutput(c.build), smallestBudget, 1, "--until-end"); err != nil {
		return err
	}
	peak := stop()
	fmt.Println(peak.app, peak.badger)
	return nil
}
