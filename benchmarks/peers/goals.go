package peers

import (
	"context"
	"flag"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"
)

// The cluster configurations used by the "goals" command.
var (
	oneBroker      = point{Broker: leatBroker, Nodes: 1, Partitions: partitions, Processes: 1}
	threeBrokers   = point{Broker: leatBroker, Nodes: 3, Partitions: partitions, Processes: 1, RoundTrip: roundTrip}
	manyPartitions = point{Broker: leatBroker, Nodes: 1, Partitions: 256, Processes: 1}
)

// goalWorkloads are in the order in which they run.
var goalWorkloads = []workload{
	workloadNamed("stream-filter"),
	workloadNamed("stream-windows"),
	workloadNamed("aggregate-whole"),
	workloadNamed("aggregate-mapped"),
	{"join-heap", joinHeap, onlyLeat},
	{"ordered", runAt(manyPartitions, scaleOrdered), onlyLeat},
	{"command-steps-1", runAt(oneBroker, commandSteps), onlyLeat},
	{"command-steps-3", runAt(threeBrokers, commandSteps), onlyLeat},
	{"client-bytes-direct", clientBytes{replyPartitions: partitions}.run, onlyLeat},
	{"client-bytes-topic", clientBytes{topicsOnly: true, replyPartitions: 128}.run, onlyLeat},
	{"rollup-memory-total", rollupMemory{"total", "total", slowCounters}.run, []string{leat, victoria}},
	{"rollup-memory-rate", rollupMemory{"rate", "rate_sum", slowCounters}.run, []string{leat, victoria}},
	{"rollup-memory-busy-old", rollupMemory{"total", "total", busyOldCounters}.run, onlyLeat},
	{"rollup-memory-busy-new", rollupMemory{"total", "total", busyNewCounters}.run, onlyLeat},
	workloadNamed("commands-1"),
	workloadNamed("commands-eight"),
	{"kafka-commands", commandsOnKafka, []string{kafka}},
}

var (
	commandBytes = unit{"bytes/command", "", true}
	seriesBytes  = unit{"bytes/series", "sample", true}
)

// goalRows are the result rows specific to the "goals" command.
var goalRows = []row{
	{"transaction", "", milliseconds},
	{"join-heap", "", unit{"times the records", "", true}},
	{"rollup-memory-total", "", seriesBytes}, {"rollup-memory-rate", "", seriesBytes},
	{"rollup-memory-busy-old", "", seriesBytes}, {"rollup-memory-busy-new", "", seriesBytes},
	{"client-bytes-direct-1", "", commandBytes}, {"client-bytes-direct-64", "", commandBytes},
	{"client-bytes-topic-1", "", commandBytes}, {"client-bytes-topic-64", "", commandBytes},
	{"kafka-commands-1", "", commandRate}, {"kafka-commands-8", "", commandRate},
}

func workloadNamed(name string) workload {
	return workloads[slices.IndexFunc(workloads, func(w workload) bool { return w.name == name })]
}

func runAt(p point, run func(context.Context, *trial) error) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		t.point = p
		return run(ctx, t)
	}
}

// Goals runs the command with the arguments that follow "goals".
func Goals(args []string) error {
	if len(args) > 0 && args[0] == "report" {
		all, err := readResults(args[1:])
		if err == nil {
			fmt.Print(goalSummary(all))
		}
		return err
	}
	var o options
	flags := flag.NewFlagSet("goals", flag.ExitOnError)
	o.define(flags, goalWorkloads, 10*time.Second)
	o.settle = 2 * time.Second
	o.keys = 1_000_000 * keysPerSeries
	flags.IntVar(&o.samples, "samples", 3, "Measure each system this often, and report the median.")
	choices(flags, &o.wanted, "systems", "leat,kafka,flink,victoriametrics,postgresql", "Measure these `systems`.")
	selected, err := o.parse(flags, args, goalWorkloads)
	if err != nil {
		return err
	}
	return o.run(func(ctx context.Context, b *bench) error {
		b.report = func(dir string, all results) error {
			return saveFiles(filepath.Join(dir, "goals"), all, chart(all), describeSetups(all)+"\n"+goalSummary(all)+"\n"+table(all))
		}
		if err := b.build(ctx, selected); err != nil {
			return err
		}
		err := b.compare(ctx, selected)
		fmt.Fprint(b.log, "\n", goalSummary(b.results))
		return err
	})
}

// goalSummary returns a table that compares the results with our goals. A dash stands for a figure that is missing or has failed.
func goalSummary(all results) string {
	find := func(row, system string, at point, figure func(sample) float64) float64 {
		i := slices.IndexFunc(all, result{Row: row, System: system, point: at}.isOfSame)
		if i < 0 || all[i].Error != "" {
			return math.NaN()
		}
		return figure(all[i].sample)
	}
	own := func(row string, at point) float64 { return find(row, leat, at, mainFigure) }
	ratio := func(row, system, other string) float64 {
		return find(row, system, point{}, mainFigure) / find(row, other, point{}, mainFigure)
	}
	steps := func(row string, at point) float64 { return own(row, at) / own("produce", at) }
	cores := func(s sample) float64 { return s.Cost.App / 100 }
	memory := func(s sample) float64 { return s.Memory }

	t := &verdicts{text: head("figure", "result", "goal", "")}
	t.atLeast("Filter: speed relative to Flink", ratio("stream-filter", leat, flink), 1.3)
	t.atLeast("Windows with partial aggregates: speed relative to Flink", ratio("stream-windows", leat, flink), 1.7)
	t.atLeast("Ordered windows of whole events: speed relative to Flink", ratio("aggregate-whole", leat, flink), 0.9)
	t.atLeast("Ordered windows of three fields: speed relative to Flink", ratio("aggregate-mapped", leat, flink), 0.9)
	t.atMost("Ordered windows of whole events: peak memory in MiB", find("aggregate-whole", leat, point{}, memory), 300)
	t.atMost("Stream join: live heap relative to its records", own("join-heap", point{}), 2.5)
	t.atMost("Rollup of totals: peak memory relative to VictoriaMetrics", ratio("rollup-memory-total", leat, victoria), 3)
	t.atMost("Rollup of rates: peak memory relative to VictoriaMetrics", ratio("rollup-memory-rate", leat, victoria), 3)
	peakMiB := func(row string) float64 { return find(row, leat, point{}, func(s sample) float64 { return s.Memory }) }
	t.atMost("Rollup of slow counters: peak MiB", peakMiB("rollup-memory-total"), 300)
	t.atMost("Rollup of busy, old counters: peak MiB", peakMiB("rollup-memory-busy-old"), 300)
	t.atMost("Rollup of busy counters that have just started: peak MiB", peakMiB("rollup-memory-busy-new"), 300)
	t.atMost("Ordered windows, 256 partitions, 10 records/s: kB/s of network", own("ordered-slow", manyPartitions), 100)
	t.show("Ordered windows, 256 partitions, 10 records/s: cores", find("ordered-slow", leat, manyPartitions, cores))
	t.show("Ordered windows, 256 partitions, 1,000 records/s: median latency in ms", own("ordered", manyPartitions))
	t.atMost("Command latency relative to a synced produce request, one broker", steps("commands", oneBroker), 4)
	t.show("A bare transaction, for comparison", steps("transaction", oneBroker))
	t.atMost("Command latency relative to a synced produce request, three brokers 2 ms apart", steps("commands", threeBrokers), 4)
	t.show("A bare transaction, for comparison", steps("transaction", threeBrokers))
	compareClients := func(workload, path string) {
		alone := own(workload+"-1", point{})
		t.show("Bytes read per command, "+path+", 1 client", alone)
		t.atMost("Bytes read per command, "+path+", 64 clients", own(workload+"-64", point{}), 2*alone)
	}
	compareClients("client-bytes-direct", "direct replies")
	compareClients("client-bytes-topic", "replies topic with 128 partitions")
	t.show("One caller: speed relative to PostgreSQL", ratio("commands-1", postgres, leat))
	t.show("Eight callers: speed relative to PostgreSQL", ratio("commands-eight", leat, postgres))
	onKafka := func(row string) float64 { return find(row, kafka, point{}, mainFigure) }
	t.atLeast("Commands on Apache Kafka: eight callers' throughput relative to one caller's", onKafka("kafka-commands-8")/onKafka("kafka-commands-1"), 2)
	return t.text
}

// verdicts is a Markdown table of figures and their goals.
type verdicts struct{ text string }

func (v *verdicts) show(title string, figure float64) { v.add(title, figure, "", false) }

func (v *verdicts) atLeast(title string, figure, goal float64) {
	v.add(title, figure, "at least "+figureText(goal), figure < goal)
}

func (v *verdicts) atMost(title string, figure, goal float64) {
	v.add(title, figure, "at most "+figureText(goal), figure > goal)
}

func (v *verdicts) add(title string, figure float64, goal string, missed bool) {
	verdict := ""
	if missed {
		verdict = "**missed**"
	}
	v.text += line(title, figureText(figure), goal, verdict)
}
