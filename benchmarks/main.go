// Command benchmarks measures the broker and the stream engine on this machine.
//
//	go run -C benchmarks .
//	go run -C benchmarks . peers [FLAGS]
//	go run -C benchmarks . peers report RESULTS.json...
//	go run -C benchmarks . scale [FLAGS]
//	go run -C benchmarks . scale report RESULTS.json...
//	go run -C benchmarks . goals [FLAGS]
//	go run -C benchmarks . goals report RESULTS.json...
//	go run -C benchmarks . large [FLAGS]
//
// Without arguments it prints the cost of operators and of the start of a broker. peers compares Leat with its competitors, and scale
// measures what partitions, processes and a network cost. With report, peers puts its results into docs/benchmarks.md, and scale into
// docs/contributing/measurements.md. goals measures the figures for which we have set goals, and prints them as a table. large measures
// state that far exceeds a container's memory.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/benchmarks/peers"
	"github.com/leatlog/leat/broker"
)

// idleFlag makes this program start a broker, print its startup time and idle memory use, and exit.
const idleFlag = "--idle-broker"

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "benchmarks:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) == 1 && args[0] == idleFlag:
		return idleBroker()
	case len(args) > 0 && args[0] == "peers":
		return peers.Main(args[1:])
	case len(args) > 0 && args[0] == "scale":
		return peers.Scale(args[1:])
	case len(args) > 0 && args[0] == "goals":
		return peers.Goals(args[1:])
	case len(args) > 0 && args[0] == "large":
		return peers.Large(args[1:])
	case len(args) > 0:
		return errors.New("usage: go run -C benchmarks . [peers [FLAGS] | scale [FLAGS] | goals [FLAGS] | large [FLAGS]]")
	}
	fmt.Printf("%s %s/%s, %d processors\n", runtime.Version(), runtime.GOOS, runtime.GOARCH, runtime.NumCPU())
	if err := printEngine(); err != nil {
		return err
	}
	return printStart()
}

// measured contains the costs of repeated steps.
type measured struct {
	elapsed     time.Duration
	allocations uint64
	times       int
}

// measure repeats step for about two seconds after a short warm-up.
func measure(step func() error) (measured, error) {
	const warm, long = 300 * time.Millisecond, 2 * time.Second
	var before, after runtime.MemStats
	var m measured
	for start := time.Now(); time.Since(start) < warm; {
		if err := step(); err != nil {
			return m, err
		}
	}
	runtime.ReadMemStats(&before)
	start := time.Now()
	for m.elapsed < long {
		if err := step(); err != nil {
			return m, err
		}
		m.times++
		m.elapsed = time.Since(start)
	}
	runtime.ReadMemStats(&after)
	m.allocations = after.Mallocs - before.Mallocs
	return m, nil
}

func printEngine() error {
	fmt.Println("\nStream engine, one task on one goroutine, records in memory, serdes included")
	fmt.Printf("  %-34s %12s %14s %16s\n", "", "ns/record", "records/s", "allocs/record")
	for _, c := range []struct {
		name string
		make func() (*engine, error)
	}{{"filter and map, strings", stateless}, {"count, 1,000 keys, warm cache", counting}, {"count in windows, 1,000 keys", windowed}} {
		e, err := c.make()
		if err != nil {
			return err
		}
		m, err := measure(e.step)
		if err != nil {
			return err
		}
		records := float64(m.times * chunkRecords)
		fmt.Printf("  %-34s %12.0f %14.0f %16.2f\n", c.name, float64(m.elapsed.Nanoseconds())/records, records/m.elapsed.Seconds(), float64(m.allocations)/records)
	}
	return nil
}

// printStart starts brokers in their own processes.
func printStart() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	fmt.Println("\nStart of an embedded broker with an empty directory, and its memory when idle")
	for range 3 {
		out, err := exec.Command(program, idleFlag).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		fmt.Print("  ", string(out))
	}
	return nil
}

func idleBroker() error {
	dir, err := os.MkdirTemp("", "leat-benchmark-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	start := time.Now()
	b, err := broker.Start(context.Background(), broker.Config{DataDir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		return err
	}
	ready := time.Since(start)
	time.Sleep(2 * time.Second) // let the broker settle before measuring its memory
	resident, err := residentMiB()
	if err != nil {
		return errors.Join(err, b.Close())
	}
	fmt.Printf("ready after %v, resident %.1f MiB\n", ready.Round(100*time.Microsecond), resident)
	return b.Close()
}

// residentMiB returns the resident memory of this process on Linux.
func residentMiB() (float64, error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0, fmt.Errorf("resident memory is read on Linux only: %w", err)
	}
	for line := range strings.Lines(string(status)) {
		if rest, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			kib, err := strconv.ParseFloat(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(rest), "kB")), 64)
			return kib / 1024, err
		}
	}
	return 0, errors.New("no VmRSS in /proc/self/status")
}
