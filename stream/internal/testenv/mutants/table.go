package main

import "slices"

// mutants is the whole table.
var mutants = slices.Concat(storageMutants, replicationMutants, clusterMutants, coordinatorMutants, backupMutants,
	runtimeMutants, operatorMutants, compilerMutants, inputMutants)

// A mutant is a deliberate bug, which a check must catch.
type mutant struct {
	name     string
	bug      string // describes the faulty behavior
	caughtBy hunter
	edits    []edit
}

// An edit replaces a piece of a source file. Choose a short piece, so that changes nearby don't affect the edit.
//
// All edits are compiled together, so the new text must behave like the old text unless its mutant is switched on. It
// can contain two placeholders: $old is the old text, and $bug is a condition that is true while the mutant is switched
// on. The new text can use only the packages that the file imports.
type edit struct {
	file string // relative to the repository's root
	old  string // must occur exactly once in the file
	new  string
}

// A hunter is a check that must catch a mutant.
type hunter any

// simulator hunts a mutant in simulated clusters.
//
// Any change to the code changes what a seed does, so make seeds about ten times the average number that is needed. Use
// --count to measure that average.
type simulator struct {
	kind  clusterKind
	seeds int
}

// clusterKind narrows the simulation to the clusters in which a mutant can have an effect.
type clusterKind int

const (
	anyCluster clusterKind = iota
	onlyApp                // the only client is an app
	withBank               // the app has event-sourced entities
	withBackup             // the cluster is backed up
)

// programs hunts a mutant with generated programs, which run in memory.
type programs struct{}

// test hunts a mutant with a package's test. Use it if the simulator misses the mutant or needs many seeds, for example
// because its producers are seldom idle.
type test struct {
	pkg  string // relative to the repository's root
	name string
	flag string // optional
}
