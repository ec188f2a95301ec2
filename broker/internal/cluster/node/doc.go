// Package node runs the parts of a node that decide and store: the metadata log, the controller, the
// broker's registration, the replicas and the coordinators. The caller provides time, goroutines,
// randomness, disks and connections, so that the simulator runs the same code as the broker.
//
// A cluster forms once (see quorum.Formation). Among the expected controllers, the node that sorts first proposes a
// cluster id and the voters, and all voters must accept the proposal on disk. Later nodes ask the active controller to
// let them join as observers. A quorum member is a node together with its data directory, so a node that has lost its
// disk returns as a new member without a vote.
package node
