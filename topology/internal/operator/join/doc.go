// Package join runs the joins of a topology. It builds on package run and its building blocks.
//
//   - [JoinTable] and [JoinGlobal] look up a row for each record of a stream. They have no state of their own.
//   - [WaitingJoin] does the same, but keeps a record in a store until its row arrives or its time is up.
//   - [TableJoin] joins two tables by key. It stores nothing: a change of one table looks up the other one.
//   - [ForeignJoin] joins two tables with different keys, through a topic of subscriptions and one of responses.
//   - [StreamJoin] keeps the records of two streams in a window store for as long as a partner can arrive.
//
// A join finds its table through stores.Lookup, so it works with stored tables and with those that are computed from others.
// The inputs of a join are in the same task, because the compiler checks that they are co-partitioned.
package join
