package peers

import (
	"context"
	"strings"
)

// The systems. The first word of each is its name in the flag --systems.
const (
	leat            = "Leat"
	kafkaStreams    = "Kafka Streams"
	quickStreams    = "Kafka Streams, 10 ms" // commits every 10 ms instead of every 100 ms
	flink           = "Flink"
	goka            = "goka"
	victoria        = "VictoriaMetrics"
	kafka           = "Kafka without fsync"
	syncedKafka     = "Kafka with fsync"
	postgres        = "PostgreSQL"
	lockingPostgres = "PostgreSQL with row locks"
	serialPostgres  = "PostgreSQL with one connection"
)

func family(system string) string { return strings.ToLower(strings.Fields(system)[0]) }

// workload is a benchmark that runs on several systems. Most workloads produce one result row, named after the
// workload.
type workload struct {
	name    string
	run     func(context.Context, *trial) error
	systems []string
}

var allBrokers = []string{leat, kafka, syncedKafka}

// workloads are in the order in which they run.
var workloads = []workload{
	{"stream-filter", backlog(filterJob), []string{leat, kafkaStreams, flink, goka}},
	{"stream-windows", backlog(windowsJob), []string{leat, kafkaStreams, flink}},
	{"aggregate-whole", backlogOfVariant(windowsJob, wholeVariant), []string{leat, flink}},
	{"aggregate-mapped", backlogOfVariant(windowsJob, mappedVariant), []string{leat, flink}},
	{"stream-sessions", backlog(sessionsJob), []string{leat, kafkaStreams, flink}},
	{"stream-join", backlog(joinJob), []string{leat, kafkaStreams}},
	{"nexmark-q3", backlog("q3"), []string{leat, flink}},
	{"nexmark-q5", backlog("q5"), []string{leat, flink}},
	{"nexmark-q7", backlog("q7"), []string{leat, flink}},
	{"nexmark-q8", backlog("q8"), []string{leat, flink}},
	{"nexmark-q11", backlog("q11"), []string{leat, flink}},
	{"stream-latency", latency, []string{leat, kafkaStreams, quickStreams}},
	{"java-producer", javaProducer{replicas: 1}.run, allBrokers},
	{"java-replicated", javaProducer{replicas: 3}.run, []string{leat, kafka}},
	{"large-state", largeState, []string{leat, kafkaStreams}},
	{"rollup", rollupLoad{}.run, []string{leat, victoria}},
	{"rollup-otlp", rollupLoad{otlp: true}.run, []string{leat}},
	{"rollup-pass", rollupLoad{passes: true}.run, []string{leat}},
	{"commands-1", commands{callers: 1, keys: 10_000}.run, []string{leat, postgres}},
	{"commands-eight", commands{callers: 8, keys: 10_000}.run, []string{leat, postgres}},
	{"commands-256", commands{callers: 256, keys: 10_000}.run, []string{leat, postgres}},
	{"commands-hot", commands{callers: 256, keys: 1}.run, []string{leat, postgres, lockingPostgres, serialPostgres}},
	{"replicated-commands-1", commands{callers: 1, keys: 10_000}.runReplicated, []string{leat, postgres}},
	{"replicated-commands-eight", commands{callers: 8, keys: 10_000}.runReplicated, []string{leat, postgres}},
	{"replicated-commands-256", commands{callers: 256, keys: 10_000}.runReplicated, []string{leat, postgres}},
	{"replicated-commands-hot", commands{callers: 256, keys: 1}.runReplicated, []string{leat, serialPostgres}},

	{"stream-totals", backlog(totalsJob), []string{leat, kafkaStreams, goka}},
	{"restart", crash{processes: 1}.run, []string{leat, kafkaStreams}},
	{"failover", crash{processes: 2}.run, []string{leat, kafkaStreams}},
	{"produce-sync-1k-1", produce{1 << 10, 1, true}.run, allBrokers},
	{"produce-sync-16k-4", produce{16 << 10, 4, true}.run, allBrokers},
	{"produce-sync-16k-16", produce{16 << 10, 16, true}.run, allBrokers},
	{"produce-os-16k-4", produce{16 << 10, 4, false}.run, []string{leat, kafka}},
	{"fetch-16k", fetch{16 << 10}.run, []string{leat, kafka}},
	{"fetch-1m", fetch{1 << 20}.run, []string{leat, kafka}},
}

// unit describes the value of a sample, and what its costs are divided by.
type unit struct {
	name, per     string
	lowerIsBetter bool
}

var (
	recordRate   = unit{"records/s", "record", false}
	sampleRate   = unit{"samples/s", "sample", false}
	byteRate     = unit{"MB/s", "kB", false}
	milliseconds = unit{"ms", "record", true}
	restoreTime  = unit{"seconds", "key", true}
	commandRate  = unit{"commands/s", "command", false}
	replyTime    = unit{"ms", "command", true}
	pause        = unit{"s", "", true}
)

// row is one measurement, compared across several systems.
type row struct {
	name, title string
	unit        unit
}

// rows are in report order. In titles, KEYS is replaced by the --keys flag, and SERIES by the corresponding series
// count.
var rows = []row{
	{"stream-filter", "Parse, filter and map", recordRate},
	{"stream-windows", "New key, one-minute windows", recordRate},
	{"aggregate-whole", "Ordered windows of whole events", recordRate},
	{"aggregate-mapped", "Ordered windows of three fields", recordRate},
	{"stream-join", "Join of two streams", recordRate},
	{"stream-sessions", "Sessions", recordRate},
	{"nexmark-q3", "Nexmark q3: local sellers", recordRate},
	{"nexmark-q5", "Nexmark q5: hot auctions", recordRate},
	{"nexmark-q7", "Nexmark q7: highest bids", recordRate},
	{"nexmark-q8", "Nexmark q8: new sellers", recordRate},
	{"nexmark-q11", "Nexmark q11: bidder sessions", recordRate},
	{"state-load", "Loading KEYS keys", recordRate},
	{"state-update", "Updating KEYS keys", recordRate},
	{"state-restore", "Restoring KEYS keys", restoreTime},
	{"stream-latency", "Latency through two repartitions", milliseconds},
	{"rollup", "Metrics rollup of SERIES series", sampleRate},
	{"rollup-otlp", "Metrics rollup of SERIES series, by OTLP", sampleRate},
	{"rollup-pass", "Pass-through of SERIES series", sampleRate},
	{"java-producer", "Broker: Java producer, 16 partitions", byteRate},
	{"java-replicated", "Broker: Java producer, 16 partitions, three replicas", byteRate},
	{"commands-1", "Event sourcing: one caller", replyTime},
	{"commands-eight", "Event sourcing: eight callers", commandRate},
	{"commands-256", "Event sourcing: 256 callers, 10,000 keys", commandRate},
	{"commands-hot", "Event sourcing: 256 callers, one key", commandRate},
	{"replicated-commands-1", "Replicated event sourcing: one caller", replyTime},
	{"replicated-commands-eight", "Replicated event sourcing: eight callers", commandRate},
	{"replicated-commands-256", "Replicated event sourcing: 256 callers, 10,000 keys", commandRate},
	{"replicated-commands-hot", "Replicated event sourcing: 256 callers, one key", commandRate},

	{"stream-totals", "A sum for each user", recordRate},
	{"restart", "Restart after kill -9", pause},
	{"failover", "Pause when one of two processes dies", pause},
	{"produce-sync-1k-1", "Broker: 1 producer, 1 KiB at a time", byteRate},
	{"produce-sync-16k-4", "Broker: 4 producers, 16 KiB at a time", byteRate},
	{"produce-sync-16k-16", "Broker: 16 producers, 16 KiB at a time", byteRate},
	{"produce-os-16k-4", "Broker: 4 producers, 16 KiB at a time, Leat without fsync", byteRate},
	{"fetch-16k", "Broker: 4 consumers, 16 KiB at a time", byteRate},
	{"fetch-1m", "Broker: 4 consumers, 1 MiB at a time", byteRate},
}
