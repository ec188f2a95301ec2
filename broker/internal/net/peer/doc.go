// Package peer sends requests and one-way messages between the nodes of a cluster.
//
// # Connections
//
// Traffic to each node is divided into lanes. Each lane has its own connection, which is opened on first use. A
// connection returns responses in request order, so separate lanes keep slow requests, such as fetches, from delaying
// others. One-way messages have a lane of their own.
//
// # Handshake
//
// Both sides start by identifying themselves. Each handshake frame is a 4-byte length followed by up to 16 KiB of
// JSON:
//
//	dialer    hello{version, cluster, node, to, directory, lane, nonce}
//	listener  hello{version, cluster, node, directory, nonce, apis, proof} or {error}
//	dialer    {proof, history, generation}
//	listener  {} or {error, verdict}
//
// The listener rejects a dialer that belongs to another cluster or meant to reach a different node. If the cluster
// has a shared key, each side's proof is an HMAC-SHA256 of its role and both hellos. The hellos contain nonces, so a
// proof can't be replayed. The key authenticates the nodes, but doesn't encrypt the connection. If certificates are
// configured, the whole exchange runs inside mutual TLS.
//
// # Frames
//
// After the handshake, a request lane speaks the Kafka protocol (see [Listener.Accept]). On the message lane, the
// dialer sends frames, and the listener acknowledges each one with the byte 0x01:
//
//	size   4 bytes: size of the rest
//	kind   1 byte: 0 for a whole message, 1 for part of a large message, 2 for its last part
//	bytes
//
// Small messages can overtake the parts of a large one.
package peer

import "errors"

// The errors that callers distinguish.
var (
	// ErrUnreachable means that the node could not be reached, or that the connection ended before the
	// response. The node may have executed the request.
	ErrUnreachable = errors.New("peer: node cannot be reached")
	// ErrRefused means that the other node refused the handshake.
	ErrRefused = errors.New("peer: handshake refused")
	// ErrUnsupported means that the other node does not support a request, or no common version of it.
	ErrUnsupported = errors.New("peer: unsupported request")
	// ErrClosed means that the client was closed.
	ErrClosed = errors.New("peer: closed")
)

// API is a request that a node supports on its inter-node listener, with its versions.
type API struct {
	Key int16 `json:"k"`
	Min int16 `json:"l"`
	Max int16 `json:"h"`
}

// Identity identifies a node.
type Identity struct {
	// Node is the node's ID.
	Node int32
	// Directory identifies the node's data directory. It changes if the node loses its disk.
	Directory string
}
