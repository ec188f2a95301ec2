// Package node wires together the stateful parts of a node: the metadata log, the controller, the broker's
// registration, the replicas and the coordinators. The caller supplies time, goroutines, randomness, disks and
// connections, so the simulator can run the same code as the real broker.
//
// A cluster is formed only once (see quorum.Formation). Of the expected controllers, the one that sorts first
// proposes a cluster ID and a set of voters, and every voter must durably accept the proposal. Nodes that arrive
// later ask the active controller to add them as observers. A quorum member is identified by both its node and its
// data directory, so a node that has lost its disk returns as a new, non-voting member.
package node
