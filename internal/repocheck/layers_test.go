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
		{"internal/entity/deep", pure},
		{"internal/jsonfield", pure},
	}},
	{"the fast path for JSON", []entry{
		{"internal/jsonplan", pure},
	}},
	{"foundations", []entry{
		{"broker/internal/access/audit", impure},
		{"broker/internal/bucket", impure},
		{"broker/internal/scheduling", impure},
		{"broker/internal/timerqueue", pure},
		{"broker/internal/workqueue", impure},
		{"internal/engine/prop", pure},
		{"internal/engine/shape", pure},
		{"internal/kafka/balance", pure},
		{"internal/kafka/exact", pure},
		{"internal/kafka/health", pure},
		{"internal/kafka/properties", impure},
		{"internal/kafka/record", pure},
		{"internal/kafka/scram", pure},
		{"internal/mutant", impure},
		{"internal/pause", impure},
		{"internal/pgmap", impure},
		{"internal/repocheck", impure},
		{"internal/rollup/metric", pure},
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
		{"internal/entity/entityinfo", pure},
		{"internal/rollup/rollupinfo", pure},
		{"internal/tool/brokerops", impure},
		{"topology/source", pure},
	}},
	{"formats and the plan", []entry{
		{"broker/internal/log/vfs", impure},
		{"internal/engine/plan", pure},
		{"internal/engine/statekey", pure},
		{"internal/kafka/avro", pure},
		{"internal/kafka/logcheck", impure},
		{"internal/kafka/metadata", pure},
		{"internal/kafka/overlap", pure},
		{"internal/kafka/wire", impure},
		{"internal/testenv/browser", impure},
		{"internal/testenv/pgtest", impure},
		{"stream/awslogin", impure},
		{"stream/internal/coalesce", impure},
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
		{"internal/engine/watermark", pure},
		{"stream/tracing", impure},
		{"topology/source/kafkasource", impure},
	}},
	{"checkpoints", []entry{
		{"internal/engine/checkpoint", pure},
		{"internal/lifecycle/rowdiff", pure},
	}},
	{"deploys", []entry{
		{"internal/lifecycle/deploy", pure},
		{"internal/lifecycle/transition", pure},
	}},
	{"storage and clients", []entry{
		{"broker/internal/access/authorize", impure},
		{"broker/internal/access/limit", impure},
		{"broker/internal/cluster/controller", pure},
		{"broker/internal/log/storage", impure},
		{"internal/engine/assign", pure},
		{"internal/engine/bridge", pure},
		{"internal/engine/progress", pure},
		{"internal/engine/slicing", pure},
		{"internal/health/symptom", pure},
		{"internal/kafka/client", impure},
		{"internal/kafka/schemas", impure},
		{"internal/state/changelog", pure},
		{"internal/testenv/storetest", impure},
		{"internal/tool/dump", impure},
		{"state/badger", impure},
		{"state/memory", pure},
		{"stream/internal/budget", impure},
		{"stream/internal/callslots", impure},
		{"stream/internal/outage", impure},
		{"stream/internal/spill", impure},
		{"topology/internal/graph", pure},
	}},
	{"tasks and the quorum", []entry{
		{"broker/internal/access/login", impure},
		{"broker/internal/cluster/quorum", impure},
		{"broker/internal/coordinator", impure},
		{"broker/internal/log/partition", impure},
		{"broker/internal/net/gossip", impure},
		{"broker/internal/net/peer", impure},
		{"internal/engine/task", pure},
		{"internal/health/expect", pure},
		{"internal/health/status", impure},
		{"internal/lifecycle/plantopic", impure},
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
		{"internal/engine/keys", pure},
		{"internal/engine/redrive", impure},
		{"internal/engine/worker", pure},
		{"internal/entity/catalog", impure},
		{"internal/health/appmetrics", impure},
		{"internal/lifecycle/cut", pure},
		{"internal/lifecycle/downstream", impure},
		{"internal/lifecycle/offline", impure},
		{"internal/tool/inspect", impure},
		{"stream/internal/declared", impure},
		{"stream/internal/included", impure},
		{"stream/internal/poller", impure},
		{"topology/internal/operator/stateless", pure},
		{"topology/internal/run/timers", pure},
	}},
	{"typed stores and coordinator services", []entry{
		{"broker/internal/backup", impure},
		{"broker/internal/coordinator/service", impure},
		{"internal/health/apphealth", impure},
		{"stream/internal/eventlog", impure},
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
		{"internal/engine/topics", impure},
		{"internal/health/monitor", impure},
		{"internal/lifecycle/rebuild", impure},
		{"internal/testenv/memcluster", pure},
		{"stream/internal/intake", impure},
		{"stream/internal/replies", impure},
		{"stream/internal/tail", impure},
		{"topology", pure},
	}},
	{"the broker and an app's topics", []entry{
		{"broker", impure},
		{"internal/lifecycle/drain", impure},
		{"internal/testenv/model", impure},
		{"internal/testenv/schedule", impure},
		{"stream/internal/encoded", pure},
		{"stream/internal/purge", impure},
		{"stream/internal/standby", impure},
		{"stream/internal/topicwatch", impure},
		{"stream/internal/unreadable", impure},
		{"topology/debezium", impure},
		{"topology/rollup", pure},
	}},
	{"the start of a process", []entry{
		{"internal/lifecycle/startup", impure},
		{"stream/internal/progressmeter", impure},
		{"stream/internal/rescue", impure},
	}},
	{"the positions of tasks", []entry{
		{"stream/internal/positions", impure},
	}},
	{"an app's services", []entry{
		{"broker/brokertest", impure},
		{"internal/lifecycle/cutover", impure},
		{"internal/lifecycle/prune", impure},
		{"internal/lifecycle/rescale", impure},
		{"internal/lifecycle/reset", impure},
		{"internal/lifecycle/savepoint", impure},
		{"internal/testenv/generate", impure},
		{"internal/tool/console", impure},
		{"stream/internal/query", impure},
		{"stream/internal/replay", impure},
		{"stream/internal/runner", impure},
		{"stream/internal/sinks", impure},
		{"stream/internal/sources", impure},
	}},
	{"group membership", []entry{
		{"internal/testenv/backups", impure},
		{"internal/testenv/moving", impure},
		{"stream/internal/member", impure},
	}},
	{"deploys in a process", []entry{
		{"stream/internal/handover", impure},
	}},
	{"the app", []entry{
		{"stream", impure},
	}},
	{"libraries on top of the app", []entry{
		{"stream/admin", impure},
		{"stream/console", impure},
		{"stream/eventsource", impure},
		{"stream/gokastream", impure},
		{"stream/internal/follow", impure},
		{"stream/metrics", impure},
		{"stream/streamtest", impure},
	}},
	{"vaults and maintenance commands", []entry{
		{"stream/maintenance", impure},
		{"stream/personal", impure},
	}},
	{"complete programs", []entry{
		{"internal/testenv/bankcase", impure},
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
		{"internal/rollup/rules", impure},
		{"internal/testenv/tally", impure},
		{"internal/tool/cli", impure},
		{"stream/internal/systemtest/...", impure},
	}},
}

// pureFiles must follow the rules for pure packages, although the rest of their package doesn't.
var pureFiles = []string{
	"internal/health/apphealth/assess.go",
	"internal/health/apphealth/facts.go",
	"internal/tool/console/decode.go",
	"internal/tool/console/decode_formats.go",
	"internal/tool/console/filter.go",
	"internal/tool/console/filter_record.go",
	"internal/tool/console/layout.go",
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
