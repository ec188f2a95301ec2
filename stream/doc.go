// Package stream runs a topology. An [App] reads the topics of the topology as a consumer group, runs one task for
// each partition, keeps the state of the tasks and commits.
//
//	app, err := stream.New(plan, stream.Config{
//		AppID: "routes", Bootstrap: []string{"127.0.0.1:9092"}, StateDir: "/var/lib/routes",
//	})
//	...
//	err = app.Run(ctx) // until ctx ends
//
// # Processes and workers
//
// All processes with the same AppID share the tasks. The leader of the consumer group assigns each task to one
// process, and the process assigns it to one of its workers. A worker is one goroutine with one producer. It runs its
// tasks and commits them together. A rebalance stops only the tasks that move.
//
// # Commits
//
// A worker commits when it has processed all of its input, or else at every CommitInterval. With a backlog it can take longer.
// It flushes the caches of its tasks and waits until all in-sync replicas have the output
// and the changelog records. Then it commits the offsets, and then it applies the changes to the stores. With
// [ExactlyOnce], the default, all of this is one transaction: after a crash the app continues at the last commit, and
// readers of committed records see each result once. With [AtLeastOnce] a crash repeats what came after the last
// commit, so that some results appear twice.
//
// # Changes of the topology
//
// An app describes its stores and internal topics in the topic <AppID>-plan. [App.Run] returns a [report.PlanError] if a
// changed topology would misread them. ComparePlan of package [github.com/leatlog/leat/stream/admin] finds that out before
// a start. That package also resets and rescales apps.
package stream
