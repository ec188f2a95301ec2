// Package peers compares Leat with Kafka Streams, Flink, goka, VictoriaMetrics, PostgreSQL and Apache Kafka ([Main]), and measures
// what partitions, processes and a network cost ([Scale]). This process generates the load, and each measured system runs in child
// processes. docs/benchmarks.md describes the method.
package peers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// options are the flags, and the values that only tests change.
type options struct {
	only                  regexp.Regexp
	wanted                []string
	time, warmUp, timeout time.Duration
	keys, samples         int
	loadTime              time.Duration
	parent, out, profiles string
	verbose               bool
	settle                time.Duration // how long after its last record an app counts as idle
	onlyCounts            bool
	records               int     // size of the fixed-size backlogs
	gigabytes             float64 // live state in the growth workload

	batchRecords int
	patience     time.Duration // how long a job may go without progress
	longestQueue time.Duration // reject latency samples that queued longer at the broker; 0 for no limit
	syncDisks    func()
}

// define adds the flags that all commands have.
func (o *options) define(flags *flag.FlagSet, workloads []workload, sample time.Duration) {
	*o = options{batchRecords: 500, patience: time.Minute, longestQueue: 500 * time.Millisecond, syncDisks: syncDisks}
	var names []string
	for _, w := range workloads {
		names = append(names, w.name)
	}
	flags.TextVar(&o.only, "only", regexp.MustCompile(""), "Run the workloads that match a `regexp`: "+strings.Join(names, ", ")+".")
	flags.DurationVar(&o.time, "time", sample, "Measure each system for about this time.")
	flags.DurationVar(&o.warmUp, "warm-up", time.Minute, "Warm up a JVM for at most this time, and a new JVM three times as long.")
	flags.DurationVar(&o.timeout, "timeout", 15*time.Minute, "Give up on a system if it needs longer for one workload.")
	flags.StringVar(&o.parent, "data", os.TempDir(), "Keep the data below this `directory`, which must be on a disk.")
	flags.StringVar(&o.out, "out", "results", "Write the results to this `directory`.")
	flags.StringVar(&o.profiles, "profile", "", "Write a CPU and a heap profile of Leat's last sample in each row to this `directory`.")
	flags.BoolVar(&o.verbose, "verbose", false, "Also print the samples of the warm-up.")
}

// parse reads the flags, and returns the workloads that they select.
func (o *options) parse(flags *flag.FlagSet, args []string, workloads []workload) ([]workload, error) {
	_ = flags.Parse(args) // exits on errors
	selected := slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !o.only.MatchString(w.name) })
	switch {
	case flags.NArg() > 0:
		return nil, fmt.Errorf("unexpected arguments: %q", flags.Args())
	case len(selected) == 0:
		return nil, fmt.Errorf("no workload matches %q: --help lists them", &o.only)
	case o.time <= 0:
		return nil, errors.New("--time must be positive")
	}
	return selected, nil
}

// choices defines a flag that accepts a comma-separated subset of the words in all.
func choices(flags *flag.FlagSet, chosen *[]string, name, all, usage string) {
	*chosen = strings.Split(all, ",")
	flags.Func(name, fmt.Sprintf("%s (default %s)", usage, all), func(value string) error {
		*chosen = strings.Split(value, ",")
		if slices.ContainsFunc(*chosen, func(s string) bool { return !slices.Contains(strings.Split(all, ","), s) }) {
			return fmt.Errorf("choose from %s", all)
		}
		return nil
	})
}

// run calls f with a bench, which it removes afterwards.
func (o options) run(f func(context.Context, *bench) error) error {
	if err := errors.Join(os.MkdirAll(o.out, 0o755), os.MkdirAll(filepath.Clean(o.profiles), 0o755)); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	b, err := newBench(o, os.Stdout)
	if err != nil {
		return err
	}
	defer b.close()
	return f(ctx, b)
}

// document is the page with the results.
const document = "../docs/benchmarks.md"

// Main runs the command with the arguments that follow "peers".
func Main(args []string) error {
	switch {
	case len(args) > 0 && args[0] == childArgument:
		return runChild(args[1:])
	case len(args) > 0 && args[0] == "report":
		return updateDocument(document, args[1:])
	}
	var o options
	flags := flag.NewFlagSet("peers", flag.ExitOnError)
	o.define(flags, workloads, 15*time.Second)
	flags.IntVar(&o.samples, "samples", 3, "Measure each system this often, and report the median.")
	choices(flags, &o.wanted, "systems", "leat,kafka,flink,goka,victoriametrics,postgresql", "Measure these `systems`. kafka includes Kafka Streams.")
	flags.IntVar(&o.keys, "keys", 20_000_000, "Use this number of keys for large state, and a twentieth as many series for the rollup.")
	flags.DurationVar(&o.loadTime, "load-time", 8*time.Minute, "Let Kafka Streams load keys for about this time at most, and restore the rest.")
	selected, err := o.parse(flags, args, workloads)
	if err != nil {
		return err
	}
	if o.keys < partitions*o.batchRecords {
		return fmt.Errorf("--keys must be at least %d", partitions*o.batchRecords)
	}
	return o.run(func(ctx context.Context, b *bench) error {
		if err := b.build(ctx, selected); err != nil {
			return err
		}
		return b.compare(ctx, selected)
	})
}
