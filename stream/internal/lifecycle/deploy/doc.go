// Package deploy decides whether a program can continue with the state that an app already has.
//
// A [Manifest] describes an app's durable state: its stores, its internal topics, the operators that feed them and the
// structure of each stored type. Its [Ledger] records which input each store includes, and what each output holds. A
// deploy takes three steps:
//
//  1. When a process starts, [NewManifest] describes its plan, and [Compare] lists the differences from the manifest
//     that the app recorded last. If a difference is [Incompatible], the process refuses to start.
//  2. Once package transition holds the app, the previous program can no longer commit. [Manifest.Succeed]
//     then records where the added operators begin. If there is a rebuild, [Rebuild.Verify] judges its results, and
//     [Manifest.Adopt] records them. The process then commits the new manifest.
//  3. [Manifest.Deployment] tells the tasks what they have to do, such as backfilling an added operator or correcting an output.
//
// [NewComparison] makes one [Decision] for each store; start reading at decide.go. If stores need new contents, it also
// returns a [Rebuild], which runs between steps 1 and 2. The action says where the contents come from:
//
//	Replay    the retained input, and new inputs            obstacles.go, consent.go, new_inputs.go
//	Refill    the rows of the tables that it derives from   refill.go
//	Migrate   its own rows, converted                       migrations.go
//	CatchUp   the previous program's rows, and later input  catch_up.go
//
// outputs.go, resend.go and mapped_tables.go decide what each output must receive from a store. If no store has its
// results, collected.go lets the rebuild compute them. rewound_outputs.go applies the same corrections after a reset or a restore.
//
// There are three ways to walk upstream from an operator. For a join of orders with a table of customers:
//
//   - Its senders are the operators whose records it receives, here the orders.
//   - Its dependencies must run for it to give results, here the orders and the customers.
//   - Its feeders make it outdated when they change. These are the senders, and also the stores that a processor uses.
//
// This package is pure. Package plantopic reads and writes manifests, and checks the differences that depend on the
// contents of the cluster.
package deploy
