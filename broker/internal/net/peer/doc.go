// Package peer sends requests and one-way messages between the nodes of a cluster.
//
// # Connections
//
// A node connects to another one when it first needs to, once for each lane. A connection returns
// responses in the order of the requests, so separate lanes keep long requests, such as fetches,
// from delaying others. Messages have their own connection.
//
// # Handshake
//
// First, both sides identify themselves. A frame of the handshake consists of a size (4 bytes, at most
// 16 KiB) and JSON:
//
//	dialer    hello{version, cluster, node, to, directory, lane, nonce}
//	listener  hello{version, cluster, node, directory, nonce, apis, proof} or {error}
//	dialer    {proof, history, generation}
//	listener  {} or {error, verdict}
//
// The listener refuses nodes of another cluster and dialers that expect another node. If there is a
// key, a proof is the HMAC-SHA256 of the role and both hellos. The hellos contain nonces, so a proof
// cannot be replayed. The key authenticates the nodes. It does not encrypt the connection. With
// certificates, all of this happens inside mutual TLS.
//
// # Frames
//
// After the handshake, a lane for requests speaks Kafka's protocol: see [Listener.Accept]. On the
// lane for messages, the dialer sends frames, and the listener acknowledges each with a byte 1:
//
//	size   4 bytes: size of the rest
//	kind   1 byte: 0 for a message, 1 for a part of a large message, 2 for its last part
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
	// Node is the node's id.
	Node int32
	// Directory is the id of its data directory. It changes if the node loses its disk.
	Directory string
}
