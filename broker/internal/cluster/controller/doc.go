// Package controller makes the cluster's decisions about topics, partitions, replicas, configurations and brokers. It
// is a pure state machine: [Controller.Step] takes the time and an event, and returns the changes to commit and the
// responses to send. The caller, known as the shell, does the I/O.
//
// # Adding an API
//
// Requests and responses are Kafka protocol messages. To add an API, write a function that handles it and add the
// function to the apis table. If clients or other nodes may call the API, also add it to the table in package
// handler. That package translates between API versions, so the controller only sees the highest one.
//
// # How a request is answered
//
// The active controller keeps a speculative image of the metadata, which includes both committed and proposed
// changes. It evaluates each event against this image, so a request sees a topic created by the previous request even
// if that change isn't committed yet. The shell commits proposals in order and reports them with [Committed]. A
// response is held back until all earlier proposals are committed. If a commit fails or the controller loses
// leadership, it rejects all pending requests with NOT_CONTROLLER and discards the speculative image.
//
// # Broker liveness
//
// Each time a broker starts, it registers with a fresh incarnation ID and is assigned an epoch. It stays fenced until
// a heartbeat shows that it has applied its own registration, and is fenced again if its session times out. A fenced
// broker leads no partitions, and is removed from each ISR unless it is the last member.
//
// Fencing is recorded in the metadata log, but sessions exist only in the active controller's memory. A controller
// that was suspended renews all sessions, because it may have missed heartbeats.
//
// # Who may lead
//
// partition_edit.go computes every partition change, and elects only replicas that hold all acknowledged records.
// comparison.go handles the case where all such replicas have crashed.
//
// Messages and error codes follow Apache Kafka's ReplicationControlManager and ConfigurationControlManager (KIP-500,
// KIP-631).
package controller
