package peers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// The values of [point.Broker].
const leatBroker, kafkaBroker = "Leat", "Kafka"

// roundTrip is a typical round-trip time between the zones of a cloud region.
const roundTrip = 2 * time.Millisecond

// scaleWorkload is a workload for the "scale" command.
type scaleWorkload struct {
	workload
	nodes []int
	// partitions is a fixed partition count, or 0 to use the counts from --partitions.
	partitions      int
	fewestProcesses int
}

var (
	onlyLeat    = []string{leat}
	bothEngines = []string{leat, kafkaStreams}
)

// scaleWorkloads are in the order in which they run.
var scaleWorkloads = []scaleWorkload{
	{workload{"windows", scaleWindows, bothEngines}, []int{1}, 0, 1},
	{workload{"join", scaleJoin, bothEngines}, []int{1}, 0, 1},
	{workload{"ordered", scaleOrdered, onlyLeat}, []int{1}, 0, 1},
	{workload{"standbys", scaleStandbys, onlyLeat}, []int{1}, 0, 2},
	{workload{"entities", scaleEntities, onlyLeat}, []int{1}, 0, 1},
	{workload{"catch-up-short", catchUp(1), onlyLeat}, []int{1}, partitions, 1},
	{workload{"catch-up-long", catchUp(4), onlyLeat}, []int{1}, partitions, 1},
	{workload{"hopping-10", hopping(10), onlyLeat}, []int{1}, partitions, 1},
	{workload{"hopping-3600", hopping(3600), onlyLeat}, []int{1}, partitions, 1},
	{workload{"commands", replicatedCommands, onlyLeat}, []int{1, 3}, partitions, 1},
	{workload{"backlog", replicatedBacklog, bothEngines}, []int{3}, partitions, 1},
}

var (
	networkRate = unit{"kB/s", "", true}
	megabytes   = unit{"MB", "", true}
	cpuTime     = unit{"µs/record", "", true}
)

// scaleRows lists the result rows of the "scale" command. By default, a workload reports to the row with the same
// name.
var scaleRows = []row{
	{"windows", "", milliseconds}, {"windows-idle", "", networkRate}, {"windows-slow", "", networkRate},
	{"join", "", milliseconds}, {"join-idle", "", networkRate}, {"join-slow", "", networkRate},
	{"ordered", "", milliseconds}, {"ordered-idle", "", networkRate}, {"ordered-slow", "", networkRate},
	{"standbys-idle", "", networkRate}, {"standbys-slow", "", networkRate},
	{"entities-idle", "", networkRate}, {"entities-slow", "", networkRate},
	{"catch-up-short", "", megabytes}, {"catch-up-long", "", megabytes},
	{"hopping-10", "", cpuTime}, {"hopping-3600", "", cpuTime}, {"hopping-3600-adds", "", unit{"adds/record", "", true}},
	{"hopping-10-adds", "", unit{"adds/record", "", true}},
	{"produce", "", milliseconds}, {"commands", "", replyTime}, {"commands-8", "", replyTime},
	{"backlog", "", recordRate},
}

// Scale runs the command with the arguments that follow "scale".
func Scale(args []string) error {
	if len(args) > 0 && args[0] == "report" {
		return updateScale("../docs/contributing/measurements.md", args[1:])
	}
	var o options
	var all []workload
	for _, w := range scaleWorkloads {
		all = append(all, w.workload)
	}
	flags := flag.NewFlagSet("scale", flag.ExitOnError)
	o.define(flags, all, 10*time.Second)
	o.records = 200_000
	m := matrix{partitions: []int{4, 64, 256, 1024}, processes: []int{1, 4}}
	choices(flags, &m.systems, "systems", "leat,kafka", "Run the jobs with these `engines`. kafka is Kafka Streams.")
	choices(flags, &m.brokers, "brokers", "leat,kafka", "Run them on these `brokers`.")
	numbers(flags, &m.partitions, "partitions", "Give the topics of windows, join, ordered, standbys and entities these `numbers` of partitions.")
	numbers(flags, &m.processes, "processes", "Run each job with these `numbers` of processes.")
	flags.DurationVar(&o.settle, "settle", 5*time.Second, "Wait this long after the last record before an app counts as idle.")
	flags.BoolVar(&o.onlyCounts, "counts", false, "Only count bytes and requests in windows, join and ordered, which needs no quiet machine.")
	selected, err := o.parse(flags, args, all)
	if err != nil {
		return err
	}
	return o.run(func(ctx context.Context, b *bench) error {
		b.report = saveScale
		b.wanted = []string{family(leat)}
		if slices.Contains(m.systems, family(kafka)) || slices.Contains(m.brokers, family(kafka)) {
			b.wanted = append(b.wanted, family(kafka))
		}
		if err := b.build(ctx, all); err != nil {
			return err
		}
		m.brokers = slices.DeleteFunc(m.brokers, func(name string) bool { return !slices.Contains(b.wanted, name) })
		return b.tryAll(ctx, m.attempts(selected))
	})
}

// numbers defines a flag with positive numbers, separated by commas.
func numbers(flags *flag.FlagSet, chosen *[]int, name, usage string) {
	defaults := strings.ReplaceAll(strings.Trim(fmt.Sprint(*chosen), "[]"), " ", ",")
	flags.Func(name, fmt.Sprintf("%s (default %s)", usage, defaults), func(value string) error {
		*chosen = nil
		for word := range strings.SplitSeq(value, ",") {
			n, err := strconv.Atoi(word)
			if err != nil || n < 1 {
				return errors.New("give positive numbers, separated by commas")
			}
			*chosen = append(*chosen, n)
		}
		return nil
	})
}

// matrix is the set of configurations selected by the flags. Systems and brokers are given by family name, such as
// "kafka".
type matrix struct {
	systems, brokers      []string
	partitions, processes []int
}

// attempts returns the trials for the selected workloads. They are grouped by broker, so that Kafka stays warm.
func (m matrix) attempts(selected []workload) (all []attempt) {
	for _, broker := range []string{leatBroker, kafkaBroker} {
		for _, w := range scaleWorkloads {
			if slices.Contains(m.brokers, family(broker)) && slices.ContainsFunc(selected, func(s workload) bool { return s.name == w.name }) {
				all = append(all, m.attemptsOf(w, broker)...)
			}
		}
	}
	return all
}

func (m matrix) attemptsOf(w scaleWorkload, broker string) (all []attempt) {
	if w.partitions > 0 {
		m.partitions = []int{w.partitions}
	}
	for _, nodes := range w.nodes {
		for _, system := range w.systems {
			for _, processes := range m.processes {
				for _, partitions := range m.partitions {
					if slices.Contains(m.systems, family(system)) && processes >= w.fewestProcesses && processes <= partitions {
						at := point{Broker: broker, Nodes: nodes, Partitions: partitions, Processes: processes}
						all = append(all, attempt{workload: w.workload, system: system, point: at})
					}
				}
			}
		}
	}
	return all
}

// startCluster returns an empty cluster that matches t.point. Its proxies start out with no delay.
func (t *trial) startCluster(ctx context.Context) (b *broker, err error) {
	if t.point.Broker == leatBroker {
		n := newNetwork()
		t.scope.onReset(n.close)
		return t.startLeatCluster(ctx, t.point.Nodes, n, fmt.Sprint("group.initial.rebalance.delay.ms=", 300*(t.point.Processes-1)))
	}
	if t.kafka == nil || t.kafka.err() != nil || len(t.kafka.nodes) != t.point.Nodes {
		t.kafka, err = t.startKafka(ctx, t.point.Nodes, newNetwork())
		if err != nil {
			return nil, err
		}
		t.cold = true
	}
	b = t.kafka
	t.jvms = append(t.jvms, t.kafka.nodes...)
	b.network.roundTrip.Store(0)
	return b, retry(ctx, func() error { return b.deleteTopics(ctx) }, b.nodes...)
}

// deleteTopics deletes the topics of earlier trials. It returns an error until their logs are gone.
func (b *broker) deleteTopics(ctx context.Context) error {
	topics, err := b.client.Topics(ctx)
	if err != nil {
		return err
	}
	for name, t := range topics {
		if !t.Internal {
			err = errors.Join(err, b.client.DeleteTopics(ctx, name))
		}
	}
	sizes, sizesErr := b.logSizes(ctx)
	for p := range sizes {
		if !strings.HasPrefix(p.Topic, "__") {
			return fmt.Errorf("the log of %s still exists", p)
		}
	}
	return errors.Join(err, sizesErr)
}

// logSizes returns the bytes of each partition, summed over its replicas.
func (b *broker) logSizes(ctx context.Context) (map[client.Partition]int64, error) {
	nodes, err := client.Admin(b.client).DescribeAllLogDirs(ctx, nil)
	sizes := map[client.Partition]int64{}
	for _, dirs := range nodes {
		for _, dir := range dirs {
			for _, log := range dir.Topics.Sorted() {
				sizes[client.Partition{Topic: log.Topic, Partition: log.Partition}] += log.Size
			}
		}
	}
	return sizes, err
}

// newScaleJob starts a cluster with the topics of a job.
func (t *trial) newScaleJob(ctx context.Context, name string) (*job, error) {
	b, err := t.startCluster(ctx)
	if err != nil {
		return nil, err
	}
	return t.newJobOn(ctx, b, name, int32(t.point.Partitions))
}

// startProcesses starts the processes of a job.
func (j *job) startProcesses(ctx context.Context) error {
	j.app = fmt.Sprintf("%s-%d", app, j.apps) // use a new ID, because Kafka still has the groups of earlier trials
	j.apps++
	for i := range j.point.Processes {
		p, err := j.startEngine(j.system, i)
		if err != nil {
			return err
		}
		j.engines = append(j.engines, p)
	}
	j.engine = j.engines[0]
	return parallel(ctx, len(j.engines), func(_ context.Context, i int) error { return j.start(ctx, j.engines[i], i) })
}

// startBalanced starts the processes of a job with this number of sub-topologies, and waits until each runs its share of the tasks.
func (j *job) startBalanced(ctx context.Context, subTopologies int) error {
	if err := j.startProcesses(ctx); err != nil {
		return err
	}
	want := int64(subTopologies * j.point.Partitions)
	return retry(ctx, func() error {
		tasks, err := j.askAll(ctx, "tasks")
		if err == nil && (sum(tasks) < want || slices.Min(tasks) < max(1, want/int64(len(tasks))-1)) {
			time.Sleep(100 * time.Millisecond) // this query is expensive with many tasks
			err = fmt.Errorf("the processes run %v of %d tasks", tasks, want)
		}
		return err
	}, j.engines...)
}

// askAll sends a command to each process of the job.
func (j *job) askAll(ctx context.Context, command string) ([]int64, error) {
	replies := make([]int64, len(j.engines))
	for i, p := range j.engines {
		var err error
		replies[i], err = p.ask(ctx, command)
		if err != nil {
			return nil, err
		}
	}
	return replies, nil
}
