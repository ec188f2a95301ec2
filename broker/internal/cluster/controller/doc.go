// Package controller decides about topics, partitions, replicas, configurations and brokers. It
// is pure: [Controller.Step] takes the time and an event, and returns the changes to commit and
// the responses to send.
//
// # Adding an API
//
// Requests and responses are those of the Kafka protocol. The table apis has a row for each API.
// To add one, write its decide function and its row. If clients or other nodes may use it, add a
// row to the table of served APIs in package handler, too. That package also translates between
// the versions of an API, so that decide functions see the highest one only.
//
// # How a request is answered
//
// The active controller keeps a speculative image: the committed changes and those that it has
// proposed. It decides each event against this image, so that a request sees the topics of the
// request before, although they are not committed yet. The shell commits the proposals in order
// and reports them with [Committed]. A response is sent when everything that was proposed before
// it is committed. If a commit fails or the leadership ends, the controller refuses all requests
// that wait with NOT_CONTROLLER and drops the speculative image.
//
// # Liveness of brokers
//
// A broker registers with an incarnation id, which is new at each start, and gets an epoch. It is
// fenced until it sends a heartbeat with a metadata offset that covers its registration, and again
// when it sends no heartbeat for the length of a session. A fenced broker leads no partitions and
// is removed from the in-sync replicas unless it is the last one. The sessions are kept in memory
// by the active controller only, the fences are in the metadata log. A controller that was
// suspended gives every broker a new session, because it may have missed heartbeats.
//
// # Who may lead
//
// partition_edit.go computes every change of a partition, and elects only replicas that have all
// acknowledged records. comparison.go handles the case that all of these have crashed.
//
// Messages and error codes follow Apache Kafka's ReplicationControlManager and
// ConfigurationControlManager (KIP-500, KIP-631).
package controller
