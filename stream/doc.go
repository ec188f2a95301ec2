// Package stream runs a topology against a Leat or Kafka cluster. An [App] joins a consumer group, runs a task for
// each input partition, maintains the tasks' state and commits their progress.
//
//	app, err := stream.New(plan, stream.Config{
//		AppID: "routes", Bootstrap: []string{"127.0.0.1:9092"}, StateDir: "/var/lib/routes",
//	})
//	...
//	err = app.Run(ctx) // blocks until ctx is done
//
// Use this package to embed an app in an existing service; see docs/guides/service.md. For a standalone program with flags,
// logging and health endpoints, use [github.com/leatlog/leat/stream/program].
//
// An App changes no process-wide settings, unless you set [Config.TuneGC]. But two of its dependencies import package
// expvar, which publishes the process's command line at /debug/vars on http.DefaultServeMux. Don't serve that mux to the
// public; see docs/operations/security.md.
//
// # Reading and writing
//
// [App.Table] queries a running app's state. [Writer], [Read] and [TopicView] access topics directly, with or without
// an app.
//
// # Processes and workers
//
// Processes with the same AppID share the tasks. The group leader assigns each task to a process, which hands it to
// one of its workers. A worker is a goroutine with its own producer, and it commits all its tasks together. A
// rebalance interrupts only the tasks that move.
//
// # Commits
//
// A worker commits every CommitInterval, or sooner if it runs out of input. It flushes its tasks' caches, waits for
// all in-sync replicas to acknowledge the output and changelog records, and commits the input offsets. Only then does
// it update the local stores.
//
// With [ExactlyOnce], the default, each commit is one transaction. After a crash the app resumes from its last
// commit, and read-committed consumers see each result once. With [AtLeastOnce], results produced since the last
// commit may appear twice.
//
// # Changing the topology
//
// An app records its stores and internal topics in the topic <AppID>-plan. If a changed topology would misread them,
// [App.Run] returns a [report.PlanError]. Package [github.com/leatlog/leat/stream/admin] can check for this before
// you deploy, and can also reset and rescale apps.
//
// # Errors and health
//
// [App.Health] describes the app's progress and problems. Package [report] defines the details, and the error types
// that you can match with [errors.As].
package stream
