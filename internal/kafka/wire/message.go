package wire

import (
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Header is versions 1 and 2 of the request header.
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
	// Decoded estimates the bytes of Body and of a response with as many items, without the frame.
	Decoded int
	// Unsupported means that this is an ApiVersions request with a version that is not supported.
	// Body is then empty and at version 0, the version of the response (KIP-511).
	Unsupported bool
	// Timed means that a quota is charged with the time that the request takes.
	Timed bool
	// ThrottleMillis is the least throttle time of the response. [AppendResponse] sets it in a response with a Body.
	ThrottleMillis int32
	Conn           *Conn
	Size           int   // of the frame in bytes, without the size field
	Frame          Frame // nil if the request did not come from a server

	encoded []byte // the body, between Table.Check and DecodeBody
}

// Frame is the memory in which a request has arrived.
type Frame interface {
	// ReleaseRecords frees a Produce request before its response. The handler calls it at most once, and must not use
	// the topics of the request afterwards.
	ReleaseRecords()
}

// Response is the answer to a request. Either Body or Chunks is set, or neither if nothing is sent,
// as for Produce with acks=0.
type Response struct {
	// Body is encoded by the writer of the connection, at the version that it is set to. The
	// handler must not change it after it has responded.
	Body kmsg.Response
	// Chunks are the encoded body. Their bytes must not change until Release is called.
	Chunks []Chunk
	// Release is called exactly once, after the response was sent or when it never will be. It must
	// not block and may be nil.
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

// File is a file that a range is sent from.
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
	// Peer is the id of the node at the other end, if this is the inter-node listener, and -1 for
	// clients.
	Peer int32
	// Principal is the identity of the client, "User:ANONYMOUS" without authentication. It does not
	// change after the first request.
	Principal string

	// Throttled has the times before which quotas allow no further request of each kind. They need no
	// lock, because a connection admits the requests of a kind one at a time.
	Throttled struct{ Produce, Fetch, Mutation, Request time.Time }

	// Line is shared by the connections of a [Client]. A handler holds it while it waits for something that all clients
	// compete for. So each client has one place in that queue, however many connections it has. It may be nil.
	Line *sync.Mutex

	software atomic.Pointer[Software]
}

// IP returns the address of the client without a zone. It is invalid for a connection in memory.
func (c *Conn) IP() netip.Addr {
	var address netip.AddrPort
	if tcp, ok := c.RemoteAddr.(*net.TCPAddr); ok {
		address = tcp.AddrPort()
	} else {
		address, _ = netip.ParseAddrPort(c.RemoteAddr.String())
	}
	return address.Addr().Unmap().WithZone("")
}

// Software is the name and the version that a client reports (KIP-511).
type Software struct{ Name, Version string }

func (c *Conn) SetSoftware(s Software) { c.software.Store(&s) }

// Software returns what the client reported, if it has.
func (c *Conn) Software() Software {
	if s := c.software.Load(); s != nil {
		return *s
	}
	return Software{}
}
