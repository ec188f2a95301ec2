// Command memory measures whether the heap of an app grows with the length of a replay.
//
//	go run ./benchmarks/memory [-records N] [CASE...]
//
// For each case it writes N records, and then four times as many, to a broker in this process. A second process runs the app
// with small budgets until the end of the input, and reports its greatest live heap. The command fails if that has grown
// much, or if the app has not written the expected number of results. docs/time.md has the figures.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

// appFlag makes the command the app. The name of the case, the address of the broker and a directory follow.
const appFlag = "--app"

// budget is the size in bytes of the caches, of the write buffers and of the sorter.
const budget = 1 << 20

// allowedGrowth is the difference in MiB between two runs that does not count as growth. The heap depends on how much one
// commit contains and on what is fetched ahead. With the default number of records, it is 100 bytes for each.
const allowedGrowth = 15

func main() {
	var err error
	if len(os.Args) == 5 && os.Args[1] == appFlag {
		err = runApp(os.Args[2], os.Args[3], os.Args[4])
	} else {
		records := flag.Int("records", 50_000, "number of records of the shorter run")
		flag.Parse()
		err = compare(*records, flag.Args())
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
		if fmt.Println(); heaps[1] > heaps[0]+allowedGrowth {
			grown = append(grown, fmt.Errorf("%s: the heap has grown from %.0f to %.0f MiB", c.name, heaps[0], heaps[1]))
		}
	}
	return errors.Join(grown...)
}

// measure runs a case on a new broker. It returns the greatest live heap of the app, and its CPU time.
func measure(c replay, records int) (peak heap, cpu time.Duration, err error) {
	dir, err := os.MkdirTemp("", "leat-memory-")
	if err != nil {
		return peak, 0, err
	}
	defer os.RemoveAll(dir)
	ctx, config := context.Background(), broker.Config{DataDir: filepath.Join(dir, "broker"), Listen: "127.0.0.1:0"}
	config.Groups.InitialRebalanceDelay = new(time.Duration(0))
	b, err := broker.Start(ctx, config)
	if err != nil {
		return peak, 0, err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	admin, err := client.New(client.Config{Bootstrap: []string{b.Addr()}})
	if err != nil {
		return peak, 0, err
	}
	defer admin.Close()
	if err := writeInput(ctx, admin, b.Addr(), c, records); err != nil {
		return peak, 0, err
	}
	self, err := os.Executable()
	if err != nil {
		return peak, 0, err
	}
	app := exec.Command(self, appFlag, c.name, b.Addr(), filepath.Join(dir, "app"))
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
	results, err := countOutput(ctx, admin)
	if err != nil {
		return peak, 0, err
	}
	if want := c.results(records); results != want {
		return peak, 0, fmt.Errorf("the app has %d results, want %d", results, want)
	}
	return peak, app.ProcessState.UserTime() + app.ProcessState.SystemTime(), nil
}

// writeInput creates the topics and writes the records of a case.
func writeInput(ctx context.Context, admin *client.Client, address string, c replay, records int) error {
	for _, name := range []string{input.Name, rows.Name, output.Name} {
		topic := client.NewTopic{Name: name, Partitions: 2, Replication: 1, Config: map[string]string{"retention.ms": "-1"}}
		if err := admin.CreateTopics(ctx, topic); err != nil {
			return err
		}
	}
	w, err := stream.NewWriter(stream.Config{Bootstrap: []string{address}}, input)
	if err != nil {
		return err
	}
	defer w.Close()
	var batch []*record
	keys := []string{keyOfPartition(0), keyOfPartition(1)}
	for n := 0; n < records+2 && err == nil; n++ {
		value, at := strconv.Itoa(n), c.time(n)
		if n >= records {
			value, at = last, c.end
		}
		batch = append(batch, &record{Key: keys[n%2], Value: value, Time: time.UnixMilli(start).Add(at)})
		if len(batch) == 10_000 || n == records+1 {
			err, batch = w.WriteRecords(ctx, batch...), batch[:0]
		}
	}
	return err
}

// countOutput returns the number of committed records in the output.
func countOutput(ctx context.Context, admin *client.Client) (count int, err error) {
	partitions := []client.Partition{{Topic: output.Name}, {Topic: output.Name, Partition: 1}}
	ends, err := admin.ListOffsets(ctx, partitions, client.LatestOffset, false)
	for _, p := range partitions {
		if err == nil {
			err = admin.ReadRange(ctx, p, 0, ends[p], true, func(*plan.Record) error {
				count++
				return nil
			})
		}
	}
	return count, err
}

// keyOfPartition returns a key that belongs to one of two partitions.
func keyOfPartition(partition int) string {
	for n := 0; ; n++ {
		if key := strconv.Itoa(n); client.PartitionOf([]byte(key), 2) == int32(partition) {
			return key
		}
	}
}

// runApp runs a case to the end of its input. It prints the parts of its greatest heap.
func runApp(name, address, dir string) error {
	c, err := caseNamed(name)
	if err != nil {
		return err
	}
	stop := watchHeap()
	top := topology.New()
	c.build(top).To(output)
	p := program.New("memory", top, program.Configure(func(config *stream.Config) {
		config.CacheBytes, config.SortBytes, config.BufferBytes = new(int64(budget)), budget, budget/4
		config.WriteBufferBytes, config.Workers = budget, 1
	}))
	p.Args = []string{"--bootstrap", address, "--data-dir", dir, "--http", "", "--until-end"}
	if err := p.Run(context.Background()); err != nil {
		return err
	}
	peak := stop()
	fmt.Println(peak.app, peak.badger)
	return nil
}
