// Package manifest describes what an app is. Package deploy decides what to do if two manifests differ, and imports this
// package, never the other way round. So the engine, the console and the queries can read a manifest without the deploy rules.
//
// An app stores a [Manifest], which has two parts:
//
//   - The [Description] has the topics, operators and stores of the program that ran last. [New] derives it from a plan.
//   - The [Ledger] is the app's history. Its entries record which input each store includes, and what each output holds.
//
// The JSON of these types is stored data, which every later release must read. See [Format].
//
// # Walking the graph
//
// graph.go has three ways to walk upstream from an operator. For a join of orders with a table of customers:
//
//   - Its senders are the operators whose records it receives, here the orders.
//   - Its dependencies must run for it to give results, here the orders and the customers.
//   - Its feeders make it outdated when they change. These are the senders, and also the stores that a processor uses.
//
// tables.go follows a table's rows through that graph, and flow.go reduces the graph to its topics.
//
// This package is pure. Package plantopic reads and writes manifests.
package manifest
