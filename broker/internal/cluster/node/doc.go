// Package node runs the parts of a node that decide and store: the metadata log, the controller, the
// broker's registration, the replicas and the coordinators. The caller provides time, goroutines,
// randomness, disks and connections, so that the simulator runs the same code as the broker.
package node
