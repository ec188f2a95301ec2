// Package deploy decides whether a program can continue with the state that an app already has.
//
// # Steps
//
// Package manifest describes what an app is, and this package decides what to do about a difference between two manifests.
//
// The work of one deploy is in types that are never stored. A deploy takes three steps:
//
//  1. When a process starts, [manifest.New] describes its plan. [NewComparison] works out the [Change] from the manifest
//     that the app recorded last, and lists the differences. If a difference is [Incompatible], the process refuses to start.
//  2. Once package transition holds the app, the previous program can no longer commit. A [Succession] then derives the
//     next manifest, which records where the added operators begin. If there is a rebuild, [Rebuild.Verify] judges its
//     results, and [Succession.Adopt] records them. The process then commits that manifest.
//  3. [Deployment] tells the tasks what they have to do, such as backfilling an added operator or correcting an output.
//
// # Stores
//
// [NewComparison] makes one [Decision] for each store; start reading at decide.go. If stores need new contents, it also
// returns a [Rebuild], which runs between steps 1 and 2. The action says where the contents come from:
//
//	Replay    the retained input, and new inputs            obstacles.go, consent.go, new_inputs.go
//	Refill    the rows of the tables that it derives from   refill.go
//	Migrate   its own rows, converted                       migrations.go
//	CatchUp   the previous program's rows, and later input  catch_up.go
//
// decide.go has the ordered table of passes that choose between these actions, and modes.go repeats the passes if a program
// returns. outdated_stores.go finds the stores that are outdated, with the help of definition.go, versions.go and joins.go.
// truncated.go knows which windows lack input, and current_rows.go and kept_lookups.go choose the rows that a rebuild looks up.
// A store that starts empty can still receive the rows of existing tables, see backfills.go.
//
// # Outputs
//
// An output that holds outdated rows receives a [manifest.Correction]. The file depends on what the output holds:
//
//	a table's rows                         outputs.go, outdated_outputs.go, switched_outputs.go
//	closed windows                         resend.go
//	a table's rows, through a stream       mapped_tables.go
//	results that no store has              collected.go
//
// rewound_outputs.go applies the same corrections after a reset or the restore of a savepoint, and restored.go after the
// restore of a cluster. rescaled.go carries the ledger through a rescale.
//
// # Waiting records
//
// [manifest.Description.WaitingPlaces] lists the places in which records can wait. waiting.go, in_flight.go and moved.go check that the
// new program can finish them.
//
// # Advice
//
// A refusal has a [Choice] for each way out. refusals.go completes the choices by trying their edits, and reversible.go
// predicts whether a rollback will work. describe.go and describe_outputs.go explain the decisions.
//
// This package is pure. Package plantopic reads and writes manifests, and checks the differences that depend on the
// contents of the cluster.
package deploy
