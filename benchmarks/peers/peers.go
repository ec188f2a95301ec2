// Package peers compares Leat with Kafka Streams, Flink, goka, VictoriaMetrics, PostgreSQL and Apache Kafka. This process generates the load,
// and each measured system runs in child processes. docs/benchmarks.md describes the method.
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
	keys                  int
	loadTime              time.Duration
	parent, out, profiles string
	verbose               bool

	batchRecords int
	patience     time.Duration // for which a job may make no progress
	syncDisks    func()
}

func parseOptions(args []string) (o options, err error) {
	o = options{batchRecords: 500, patience: time.Minute, syncDisks: syncDisks}
	flags := flag.NewFlagSet("peers", flag.ExitOnError)
	var names []string
	for _, w := range workloads {
		names = append(names, w.name)
	}
	flags.TextVar(&o.only, "only", regexp.MustCompile(""), "Run the workloads that match a `regexp`: "+strings.Join(names, ", ")+".")
	const all = "leat,kafka,flink,goka,victoriametrics,postgresql"
	systems := flags.String("systems", all, "Measure these systems. kafka includes Kafka Streams.")
	flags.DurationVar(&o.time, "time", 30*time.Second, "Measure each system for about this time.")
	flags.DurationVar(&o.warmUp, "warm-up", 20*time.Second, "Warm up a JVM for at most this time, and a new JVM three times as long.")
	flags.DurationVar(&o.timeout, "timeout", 15*time.Minute, "Give up on a system if it needs longer for one workload.")
	flags.IntVar(&o.keys, "keys", 20_000_000, "Use this number of keys for large state, and a twentieth as many series for the rollup.")
	flags.DurationVar(&o.loadTime, "load-time", 8*time.Minute, "Let Kafka Streams load keys for about this time at most, and restore the rest.")
	flags.StringVar(&o.parent, "data", os.TempDir(), "Keep the data below this `directory`, which must be on a disk.")
	flags.StringVar(&o.out, "out", "benchmarks/results", "Write the results to this `directory`.")
	flags.StringVar(&o.profiles, "profile", "", "Write a CPU and a heap profile of each sample of Leat to this `directory`.")
	flags.BoolVar(&o.verbose, "verbose", false, "Also print the samples of the warm-up.")
	_ = flags.Parse(args) // exits on errors
	o.wanted = strings.Split(*systems, ",")
	switch {
	case flags.NArg() > 0:
		err = fmt.Errorf("unexpected arguments: %q", flags.Args())
	case slices.ContainsFunc(o.wanted, func(s string) bool { return !slices.Contains(strings.Split(all, ","), s) }):
		err = fmt.Errorf("invalid systems %q: choose from %s", *systems, all)
	case !slices.ContainsFunc(names, o.only.MatchString):
		err = fmt.Errorf("no workload matches %q: --help lists them", &o.only)
	case o.time <= 0 || o.keys < partitions*o.batchRecords:
		err = fmt.Errorf("--time must be positive, and --keys at least %d", partitions*o.batchRecords)
	}
	return o, err
}

// Main runs the command with the arguments that follow "peers".
func Main(args []string) error {
	switch {
	case len(args) > 0 && args[0] == childArgument:
		return runChild(args[1:])
	case len(args) > 0 && args[0] == "report":
		return updateDocument("docs/benchmarks.md", args[1:])
	}
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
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
	selected := slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !o.only.MatchString(w.name) })
	if err := b.build(ctx, selected); err != nil {
		return err
	}
	return b.compare(ctx, selected)
}
