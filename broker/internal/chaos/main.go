//go:build linux

// Command chaos runs real brokers under faults. Each broker is a process with its own network namespace and
// disk. Kafka clients in other processes record every operation as ok, failed or unknown. After the faults, checkers
// compare these records with the contents of the cluster. A stream app runs on the brokers and has faults of its own, and
// the checkers also compare its output with its input.
//
//	go run ./broker/internal/chaos --rounds 3 --seed 1 --duration 60s
//
// It needs Linux, root, the command ip, and the right to mount. A failure prints the seed and the command that repeats it.
// The seed determines the faults and their order, but not their exact timing.
//
// The checkers share no code with the broker: segments.go reads segment files, and internal/testenv/tally is the app.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

func main() {
	run := runHarness
	args := os.Args[1:]
	switch {
	case len(args) > 0 && args[0] == "client":
		run, args = runClient, args[1:]
	case len(args) == 2 && args[0] == "reach":
		run = func([]string) error { return reach(args[1]) }
	}
	if err := run(args); err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
}

func runHarness(args []string) error {
	flags := flag.NewFlagSet("chaos", flag.ContinueOnError)
	rounds := flags.Int("rounds", 1, "number of rounds, each with a new cluster and the next seed")
	seed := flags.Uint64("seed", uint64(time.Now().UnixNano()%1_000_000), "seed of the first round")
	duration := flags.Duration("duration", 60*time.Second, "how long faults are injected in a round")
	nodes := flags.Int("nodes", 3, "number of nodes in the cluster, from 3 to 5")
	only := flags.String("fault", "", "inject only faults whose name contains this string")
	binary := flags.String("leat", "", "the leat command (default: built from this module)")
	app := flags.String("app", "", "the stream app, internal/testenv/tally (default: built from this module)")
	keep := flags.String("keep", "", "directory for histories and logs of failed rounds (default: a temporary one)")
	check := flags.Bool("check", false, "only check whether this machine allows the networks and disks that the test needs")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *check {
		return checkMachine()
	}
	if *nodes < 3 || *nodes > 5 {
		return fmt.Errorf("--nodes %d: must be 3 to 5", *nodes)
	}
	dir, err := os.MkdirTemp("", "chaos")
	if err != nil {
		return err
	}
	if *keep != "" {
		dir = *keep
	}
	for _, program := range []struct {
		file        *string
		name, built string
	}{{binary, "leat", "github.com/leatlog/leat"}, {app, "tally", "github.com/leatlog/leat/internal/testenv/tally"}} {
		if *program.file != "" {
			continue
		}
		*program.file = filepath.Join(dir, program.name)
		build := exec.Command("go", "build", "-o", *program.file, program.built)
		build.Stdout = os.Stderr
		build.Stderr = os.Stderr
		if err := build.Run(); err != nil {
			return fmt.Errorf("build %s: %w", program.name, err)
		}
	}
	total := &result{faults: map[string]int{}, recoveries: map[string][]time.Duration{}, operations: map[kind]map[outcome]int{}, errors: map[string]int{}}
	for i := range *rounds {
		r := &round{seed: *seed + uint64(i), size: *nodes, duration: *duration, only: *only, binary: *binary, app: *app, result: total,
			dir: filepath.Join(dir, fmt.Sprint("seed-", *seed+uint64(i)))}
		if err := os.MkdirAll(r.dir, 0o700); err != nil {
			return err
		}
		fmt.Printf("round %d of %d, seed %d\n", i+1, *rounds, r.seed)
		err := r.run()
		total.rounds++
		if err == nil && total.violations.count() == 0 {
			os.RemoveAll(r.dir)
			continue
		}
		total.print()
		for _, found := range total.violations.list {
			fmt.Println("VIOLATION:", found)
		}
		fmt.Printf("histories and logs: %s\nrepeat: go run ./broker/internal/chaos --seed %d --duration %v --nodes %d --fault %q\n", r.dir, r.seed, *duration, *nodes, *only)
		if err == nil {
			err = fmt.Errorf("seed %d: %d violations", r.seed, total.violations.count())
		}
		return err
	}
	total.print()
	if *keep == "" {
		os.RemoveAll(dir)
	}
	return nil
}

// result adds up what happened in all rounds.
type result struct {
	rounds      int
	faults      map[string]int
	recoveries  map[string][]time.Duration // from the end of a fault until the cluster, or the app, has recovered
	operations  map[kind]map[outcome]int
	restarts    int            // restarts of nodes that stopped because their disk was full
	appRestarts int            // restarts of processors that exited with an error
	errors      map[string]int // counts of errors from the app and from operations with an unknown outcome
	batches     int            // number of batches compared between replicas
	violations  violations
}

// print prints the result as Markdown tables, after the errors.
func (t *result) print() {
	for _, text := range sortedKeys(t.errors) {
		fmt.Fprintf(os.Stderr, "%7d %s\n", t.errors[text], text)
	}
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 1, ' ', 0)
	line := func(cells ...any) { fmt.Fprintf(out, "|"+strings.Repeat(" %v\t|", len(cells))+"\n", cells...) }
	fmt.Fprintf(out, "\nrounds: %d; batches compared on disk: %d; restarts of nodes that a full disk stopped: %d, of processors that ended with an error: %d\n\n", t.rounds, t.batches, t.restarts, t.appRestarts)
	line("fault", "times", "recovery, median", "longest")
	line("---", "---", "---", "---")
	for _, name := range sortedKeys(t.faults) {
		list := t.recoveries[name]
		slices.Sort(list)
		middle, longest := "", ""
		if len(list) > 0 {
			middle = list[len(list)/2].Round(100 * time.Millisecond).String()
			longest = list[len(list)-1].Round(100 * time.Millisecond).String()
		}
		line(name, t.faults[name], middle, longest)
	}
	fmt.Fprintln(out)
	line("operation", "ok", "failed", "unknown")
	line("---", "---", "---", "---")
	for _, k := range sortedKeys(t.operations) {
		line(string(k), t.operations[k][succeeded], t.operations[k][failed], t.operations[k][unknown])
	}
	out.Flush()
}
