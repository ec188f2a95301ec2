package wire

import (
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Header is a request header, version 1 or 2.
type Header struct {
	Key           int16
	Version       int16
	CorrelationID int32
	ClientID      string // "" for null
}

// Request is a decoded request.
//
// The byte slices in Body alias the received frame. For Produce they are valid until the Responder
// or [Frame.ReleaseRecords] is called, because the buffer is reused. For all other APIs they stay
// valid and keep the frame in memory.
type Request struct {
	Header
	Body kmsg.Request
	// Decoded estimates the memory needed for Body and its response, in bytes. It excludes the frame.
	Decoded int
	// Unsupported means that this is an ApiVersions request with a version that is not supported.
	// Body is then empty and at version 0, the version of the response (KIP-511).
	Unsupported bool
	// Timed means that the request's handling time counts against a quota.
	Timed bool
	// ThrottleMillis is the minimum throttle time to report. [AppendResponse] applies it to responses that have a Body.
	ThrottleMillis int32
	Conn           *Conn
	Size           int   // the frame's size in bytes, excluding the length prefix
	Frame          Frame // nil if the request did not come from a server

	encoded []byte // the body, between Table.Check and DecodeBody
}

// Frame is the buffer that a request was read into.
type Frame interface {
	// ReleaseRecords frees a Produce request's buffer before the response is ready. The handler may call it at most once,
	// and must not use the request's topics afterwards.
	ReleaseRecords()
}

// Response is the answer to a request. Either Body or Chunks is set, or neither if nothing is sent,
// as for Produce with acks=0.
type Response struct {
	// Body is encoded later by the connection's writer, using Body's own version. The handler must not modify it after
	// responding.
	Body kmsg.Response
	// Chunks are the encoded body. Their bytes must not change until Release is called.
	Chunks []Chunk
	// Release, if set, is called exactly once, after the response has been sent or abandoned. It must not block.
	Release func()
	// Close closes the connection after the response was sent, or at once if nothing is sent.
	Close bool
}

// Chunk is a part of a response: bytes, or a range of a file.
type Chunk struct {
	Bytes []byte

	File     File
	Position int64
	Size     int
}

// Len returns the number of bytes.
func (c *Chunk) Len() int {
	if c.File != nil {
		return c.Size
	}
	return len(c.Bytes)
}

// File is a file that backs a [Chunk].
type File interface {
	io.ReaderAt
	// Fd returns the operating system's descriptor, false if there is none.
	Fd() (uintptr, bool)
	// Unreadable tells the owner of the file that the range of the chunk could not be
	// read. The server calls it before Release.
	Unreadable()
}

// Responder answers a request. It can be called on any goroutine and does not block. Only the first
// call has an effect.
type Responder func(Response)

// Conn describes a connection.
type Conn struct {
	ID         uint64   // unique in this process
	RemoteAddr net.Addr // never nil
	// Listener is the name of the listener, as in the addresses that brokers register.
	Listener string
	// Principal is the identity of the client, "User:ANONYMOUS" without authentication. It does not
	// change after the first request.
	Principal string

	// Throttled holds, for each kind of quota, the earliest time at which the next request is allowed. It needs no lock,
	// because a connection admits requests of each kind one at a time.
	Throttled struct{ Produce, Fetch, Mutation, Request time.Time }

	// Line, if set, is shared by all of a [Client]'s connections. A handler holds it while waiting for a resource that
	// all clients compete for. This gives each client a single place in the queue, no matter how many connections it
	// opens.
	Line *sync.Mutex
}

// IP returns the client's address without its zone. For an in-memory connection, it returns the zero Addr.
func (c *Conn) IP() netip.Addr {
	var address netip.AddrPort
	if tcp, ok := c.RemoteAddr.(*net.TCPAddr); ok {
		address = tcp.AddrPort()
	} else {
		address, _ = netip.ParseAddrPort(c.RemoteAddr.String())
	}
	return address.Addr().Unmap().WithZone("")
}
