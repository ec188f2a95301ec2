package repocheck

// layers lists every package of the repository, from the lowest layer to the highest. The tests in
// architecture_test.go enforce two rules:
//
//   - A package imports only packages from lower layers. Only packages in the top layer may import each other.
//   - A pure package starts no goroutine and uses no clock, randomness, file or socket. Its callers pass these in, so
//     that the simulator can run the code that we ship.
//
// When you add a package, list it in any layer above everything that it imports, in alphabetical order. If no layer
// fits, insert a new one. A layer's name only hints at its main packages. A path that ends in "/..." covers a directory
// and everything below it.
var layers = []layer{
	{"reflection", []entry{
		{"stream/internal/entity/deep", pure},
		{"internal/jsonfield", pure},
	}},
	{"the fast path for JSON", []entry{
		{"topology/internal/jsonplan", pure},
	}},
	{"foundations", []entry{
		{"broker/internal/access/audit", impure},
		{"broker/internal/bucket", impure},
		{"broker/internal/scheduling", impure},
		{"broker/internal/timerqueue", pure},
		{"broker/internal/workqueue", impure},
		{"internal/plan/prop", pure},
		{"internal/plan/shape", pure},
		{"internal/kafka/balance", pure},
		{"internal/schema/exact", pure},
		{"internal/kafka/health", pure},
		{"internal/kafka/properties", impure},
		{"internal/kafka/record", pure},
		{"internal/kafka/scram", pure},
		{"internal/mutant", impure},
		{"internal/pause", impure},
		{"topology/internal/pgmap", impure},
		{"internal/repocheck", impure},
		{"internal/plan/metric", pure},
		{"internal/security/certs", impure},
		{"internal/security/httpguard", impure},
		{"internal/security/printable", pure},
		{"internal/state/rowtable", pure},
		{"internal/terminal", impure},
		{"internal/testenv/await", impure},
		{"internal/testenv/corpus", impure},
		{"internal/testenv/procs", impure},
		{"internal/testenv/slow", impure},
		{"internal/testenv/thirdparty", impure},
		{"state", pure},
		{"stream/report", pure},
		{"topology/serde", pure},
		{"topology/sink", pure},
		{"topology/sketch", pure},
	}},
	{"descriptions of optional features", []entry{
		{"broker/internal/bucket/buckettest", impure},
		{"broker/s3backup", impure},
		{"internal/plan/entityinfo", pure},
		{"internal/plan/rollupinfo", pure},
		{"internal/tool/brokerops", impure},
		{"topology/source", pure},
	}},
	{"formats and the plan", []entry{
		{"broker/internal/log/vfs", impure},
		{"internal/plan", pure},
		{"internal/plan/statekey", pure},
		{"internal/schema/avro", pure},
		{"internal/kafka/logcheck", impure},
		{"internal/kafka/metadata", pure},
		{"internal/kafka/overlap", pure},
		{"internal/kafka/wire", impure},
		{"internal/testenv/browser", impure},
		{"internal/testenv/pgtest", impure},
		{"stream/awslogin", impure},
		{"stream/internal/process/coalesce", impure},
		{"topology/sink/jsonl", impure},
		{"topology/sink/postgres", impure},
		{"topology/sink/sinktest", impure},
		{"topology/source/file", impure},
		{"topology/source/httpsource", impure},
		{"topology/source/natssource", impure},
		{"topology/source/pgsource", impure},
		{"topology/source/sourcetest", impure},
	}},
	{"event time", []entry{
		{"broker/internal/testdisk", impure},
		{"internal/plan/watermark", pure},
		{"stream/tracing", impure},
		{"topology/source/kafkasource", impure},
	}},
	{"checkpoints", []entry{
		{"stream/internal/engine/checkpoint", pure},
		{"stream/internal/lifecycle/rowdiff", pure},
	}},
	{"deploys", []entry{
		{"stream/internal/lifecycle/deploy", pure},
		{"stream/internal/lifecycle/transition", pure},
	}},
	{"storage and clients", []entry{
		{"broker/internal/access/authorize", impure},
		{"broker/internal/access/limit", impure},
		{"broker/internal/cluster/controller", pure},
		{"broker/internal/log/storage", impure},
		{"stream/internal/engine/assign", pure},
		{"internal/plan/bridge", pure},
		{"stream/internal/engine/progress", pure},
		{"internal/plan/slicing", pure},
		{"stream/internal/health/symptom", pure},
		{"internal/kafka/client", impure},
		{"internal/schema/schemas", impure},
		{"internal/state/changelog", pure},
		{"internal/testenv/storetest", impure},
		{"internal/tool/dump", impure},
		{"state/badger", impure},
		{"state/memory", pure},
		{"stream/internal/process/budget", impure},
		{"stream/internal/process/callslots", impure},
		{"stream/internal/process/outage", impure},
		{"stream/internal/process/spill", impure},
		{"topology/internal/graph", pure},
	}},
	{"tasks and the quorum", []entry{
		{"broker/internal/access/login", impure},
		{"broker/internal/cluster/quorum", impure},
		{"broker/internal/coordinator", impure},
		{"broker/internal/log/partition", impure},
		{"broker/internal/net/gossip", impure},
		{"broker/internal/net/peer", impure},
		{"stream/internal/engine/task", pure},
		{"stream/internal/health/expect", pure},
		{"stream/internal/health/status", impure},
		{"stream/internal/lifecycle/plantopic", impure},
		{"state/statetest", impure},
		{"stream/internal/testhook", impure},
		{"topology/internal/pass", pure},
		{"topology/internal/run", pure},
		{"topology/serde/schema", impure},
	}},
	{"workers and request handlers", []entry{
		{"broker/internal/coordinator/group", pure},
		{"broker/internal/coordinator/txn", pure},
		{"broker/internal/handler", impure},
		{"broker/internal/log/replica", impure},
		{"broker/internal/net/server", impure},
		{"stream/internal/topics/keys", pure},
		{"stream/internal/lifecycle/redrive", impure},
		{"stream/internal/engine/worker", pure},
		{"stream/internal/entity/catalog", impure},
		{"stream/internal/health/appmetrics", impure},
		{"stream/internal/lifecycle/cut", pure},
		{"stream/internal/lifecycle/downstream", impure},
		{"stream/internal/lifecycle/offline", impure},
		{"internal/tool/inspect", impure},
		{"stream/internal/topics/declared", impure},
		{"stream/internal/query/included", impure},
		{"stream/internal/process/poller", impure},
		{"topology/internal/operator/stateless", pure},
		{"topology/internal/run/timers", pure},
	}},
	{"typed stores and coordinator services", []entry{
		{"broker/internal/backup", impure},
		{"broker/internal/coordinator/service", impure},
		{"stream/internal/health/apphealth", impure},
		{"stream/internal/entity/eventlog", impure},
		{"topology/internal/run/stores", pure},
	}},
	{"table operators and quorum recovery", []entry{
		{"broker/internal/cluster/recovery", impure},
		{"topology/internal/operator/aggregate", pure},
		{"topology/internal/operator/tables", pure},
		{"topology/internal/run/backlog", pure},
	}},
	{"window, join and custom operators", []entry{
		{"topology/internal/operator/deferred", pure},
		{"topology/internal/operator/join", pure},
		{"topology/internal/operator/processor", pure},
		{"topology/internal/operator/window", pure},
	}},
	{"the DSL and the node", []entry{
		{"broker/internal/cluster/node", impure},
		{"stream/internal/topics", impure},
		{"stream/internal/health/monitor", impure},
		{"stream/internal/lifecycle/rebuild", impure},
		{"stream/internal/testenv/memcluster", pure},
		{"stream/internal/process/intake", impure},
		{"stream/internal/entity/replies", impure},
		{"stream/internal/process/tail", impure},
		{"topology", pure},
	}},
	{"the broker and an app's topics", []entry{
		{"broker", impure},
		{"stream/internal/lifecycle/drain", impure},
		{"stream/internal/testenv/model", impure},
		{"stream/internal/testenv/schedule", impure},
		{"stream/internal/encoded", pure},
		{"stream/internal/purge", impure},
		{"stream/internal/process/standby", impure},
		{"stream/internal/topics/topicwatch", impure},
		{"stream/internal/process/unreadable", impure},
		{"topology/debezium", impure},
		{"topology/rollup", pure},
	}},
	{"the start of a process", []entry{
		{"stream/internal/lifecycle/startup", impure},
		{"stream/internal/process/progressmeter", impure},
		{"stream/internal/entity/rescue", impure},
	}},
	{"the positions of tasks", []entry{
		{"stream/internal/process/positions", impure},
	}},
	{"an app's services", []entry{
		{"broker/brokertest", impure},
		{"stream/internal/lifecycle/cutover", impure},
		{"stream/internal/lifecycle/prune", impure},
		{"stream/internal/lifecycle/rescale", impure},
		{"stream/internal/lifecycle/reset", impure},
		{"stream/internal/lifecycle/savepoint", impure},
		{"stream/internal/testenv/generate", impure},
		{"stream/internal/console", impure},
		{"stream/internal/query", impure},
		{"stream/internal/replay", impure},
		{"stream/internal/process/runner", impure},
		{"stream/internal/connect/sinks", impure},
		{"stream/internal/connect/sources", impure},
	}},
	{"group membership", []entry{
		{"internal/testenv/backups", impure},
		{"internal/testenv/moving", impure},
		{"stream/internal/process/member", impure},
	}},
	{"deploys in a process", []entry{
		{"stream/internal/lifecycle/handover", impure},
	}},
	{"the app", []entry{
		{"stream", impure},
	}},
	{"libraries on top of the app", []entry{
		{"stream/admin", impure},
		{"stream/console", impure},
		{"stream/eventsource", impure},
		{"stream/gokastream", impure},
		{"stream/internal/entity/follow", impure},
		{"stream/metrics", impure},
		{"stream/streamtest", impure},
	}},
	{"vaults and maintenance commands", []entry{
		{"stream/maintenance", impure},
		{"stream/personal", impure},
	}},
	{"complete programs", []entry{
		{"stream/internal/testenv/bankcase", impure},
		{"stream/program", impure},
	}},
	{"the simulator", []entry{
		{"broker/internal/sim", impure},
	}},
	{"commands and system tests", []entry{
		{".", impure},
		{"benchmarks/...", impure},
		{"broker/internal/backup/backuptest", impure},
		{"broker/internal/chaos", impure},
		{"broker/internal/sim/cmd", impure},
		{"broker/internal/sim/internal/pool", impure},
		{"broker/internal/sim/mutants", impure},
		{"docs/...", impure},
		{"examples/...", impure},
		{"stream/internal/rollup/rules", impure},
		{"internal/testenv/tally", impure},
		{"internal/tool/cli", impure},
		{"stream/internal/systemtest/...", impure},
	}},
}

// pureFiles must follow the rules for pure packages, although the rest of their package doesn't.
var pureFiles = []string{
	"stream/internal/health/apphealth/assess.go",
	"stream/internal/health/apphealth/facts.go",
	"stream/internal/console/decode.go",
	"stream/internal/console/decode_formats.go",
	"stream/internal/console/filter.go",
	"stream/internal/console/filter_record.go",
	"stream/internal/console/layout.go",
}

type layer struct {
	name    string
	entries []entry
}

type entry struct {
	path string
	pure bool
}

const (
	pure   = true
	impure = false
)
