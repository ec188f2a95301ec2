// Package server is the broker's network layer. It reads Kafka requests from connections, passes them to a handler,
// and writes the responses.
//
// Each connection has a reader and a writer goroutine, with a bounded queue between them. The reader decodes requests
// and calls the handler. If the handler can't answer right away, it keeps the Responder and calls it later. Responses
// are sent in request order. The reader sends those that are ready before it blocks, and the writer sends the rest.
// The writer also handles requests that the reader had to defer. While too many requests or bytes are in flight, the
// reader pauses, and TCP backpressure slows the client down.
//
// # Order
//
// Requests on one connection take effect in order, even if the client pipelines them. As in Kafka, a request isn't
// handled until all earlier ones have been answered. So a ListOffsets request sees the records from a preceding
// Produce request, and a long-polling Fetch delays the requests that follow it.
//
// The exception is a run of Produce requests. They are handled without waiting, so that they can share one fsync.
// Their records are still appended in order.
//
// # Buffers
//
// A reader holds a pooled 16 KiB buffer while it reads. A request's memory grows as its bytes arrive, regardless of
// the size that the client claims. Produce requests use pooled memory, because they are large and aren't referenced
// once their records are in the logs. A writer holds a buffer only while it sends. On Linux, sendfile copies large
// file ranges straight from the page cache to the socket.
//
// Larger requests and responses also reserve memory from two server-wide budgets (memory.go).
//
// # Invalid requests
//
// An invalid request closes its connection and is logged at debug level. A panic in a handler closes only that
// request's connection, and is logged as an error with a stack trace.
package server

import (
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/access/login"
	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/pause"
)

// ErrClosed is returned by [Server.Serve] after [Server.Shutdown].
var ErrClosed = errors.New("server closed")

// Config configures a [Server].
type Config struct {
	Table *wire.Table // the supported APIs
	// Handle answers a request by calling respond. It is called in request order for each connection, and must not block.
	// ctx is canceled when the connection closes or the server starts to shut down. The handler must then answer any
	// waiting requests.
	Handle func(ctx context.Context, request *wire.Request, respond wire.Responder)
	// Logins maps listener names to login policies. Clients on any other listener are anonymous.
	Logins map[string]*login.Policy
	// Overlap makes the server handle each request immediately, even if earlier ones are unanswered. It is meant for
	// inter-node connections, which are shared by independent callers. There, an earlier request may even be waiting for
	// a later one.
	Overlap bool
	Limits  Limits // initial limits; see [Server.SetLimits]
	Quotas  Quotas
	Logger  zerolog.Logger
	// Metrics may be nil.
	Metrics Metrics
}

// Limits bounds the resources that clients can use. A zero or nil field selects the default.
type Limits struct {
	// RequestBytes is the maximum size of a Produce request. Default: 100 MiB.
	RequestBytes int
	// OrdinaryBytes is the maximum size of any other request. Default: 8 MiB, or RequestBytes if that
	// is smaller.
	OrdinaryBytes int
	// Connections is the maximum number of connections. Default: 10,000.
	Connections *int
	// ConnectionsOfIP returns the maximum number of connections from an address. Default: no limit.
	ConnectionsOfIP func(netip.Addr) int
	// Memory limits the total size of all requests and responses, in bytes. Clients that use little memory can briefly
	// borrow from an extra 25%. Default: no limit.
	Memory int
	// RequestTime limits how long a request takes to arrive, and how long it waits for memory.
	// Default: Idle.
	RequestTime time.Duration
	// Reached is called when a connection is closed for exceeding the named setting. It must not block.
	Reached func(setting string, client wire.Client)
	// Waited is called after a setting has delayed a request. It must not block.
	Waited func(setting string, client wire.Client, wait time.Duration)
	// InFlight is the maximum number of unanswered requests per connection. Default: 64.
	InFlight int
	// InFlightBytes is the maximum total size of a connection's unanswered requests. A single request may exceed it.
	// Default: 16 MiB.
	InFlightBytes int
	// Idle is how long a connection may go without traffic or pending requests before it is closed. Default: 10 minutes.
	Idle time.Duration
}

func (l *Limits) setDefaults() {
	orDefault := func(v *int, otherwise int) {
		if *v <= 0 {
			*v = otherwise
		}
	}
	orDefault(&l.RequestBytes, 100<<20)
	orDefault(&l.OrdinaryBytes, min(8<<20, l.RequestBytes))
	orDefault(&l.InFlight, 64)
	orDefault(&l.InFlightBytes, 16<<20)
	if l.Connections == nil {
		l.Connections = new(10_000)
	}
	if l.Idle <= 0 {
		l.Idle = 10 * time.Minute
	}
	if l.RequestTime <= 0 {
		l.RequestTime = l.Idle
	}
	if l.Reached == nil {
		l.Reached = func(string, wire.Client) {}
	}
	if l.Waited == nil {
		l.Waited = func(string, wire.Client, time.Duration) {}
	}
}

// Metrics receives events. Its methods are called concurrently and must not block.
type Metrics interface {
	ConnectionOpened()
	ConnectionClosed()
	// RequestServed is called after a response was sent. took is the time since the request arrived.
	RequestServed(key int16, requestBytes, responseBytes int, took time.Duration)
	// RequestRefused is called when an invalid request closes its connection.
	RequestRefused()
}

type noMetrics struct{}

func (noMetrics) ConnectionOpened()                            {}
func (noMetrics) ConnectionClosed()                            {}
func (noMetrics) RequestServed(int16, int, int, time.Duration) {}
func (noMetrics) RequestRefused()                              {}

// Server serves connections. It is safe for concurrent use.
type Server struct {
	cfg     Config
	limits  atomic.Pointer[Limits]
	frames  framePool
	lastID  atomic.Uint64
	started time.Time

	reading, working budget       // see memory.go
	outputs          atomic.Int32 // number of large buffers in use
	seed             maphash.Seed // for conn.clientKey
	// lines holds the per-client locks for wire.Conn.Line, indexed by a hash of the client. Collisions do little harm.
	lines [256]sync.Mutex

	mu        sync.Mutex
	closed    bool
	listeners map[net.Listener]bool
	conns     map[netip.Addr]map[*conn]bool
	count     int            // total number of connections
	goroutine sync.WaitGroup // Serve calls and connections
}

// New returns a server without listeners.
func New(cfg Config) *Server {
	if cfg.Metrics == nil {
		cfg.Metrics = noMetrics{}
	}
	s := &Server{cfg: cfg, started: time.Now(), seed: maphash.MakeSeed(), listeners: map[net.Listener]bool{}, conns: map[netip.Addr]map[*conn]bool{}}
	for _, b := range []*budget{&s.reading, &s.working} {
		b.limits = &s.limits
		b.holds = map[*hold]bool{}
		b.banned = map[uint64]time.Duration{}
	}
	s.SetLimits(cfg.Limits)
	return s
}

// SetLimits replaces the limits. Open connections stay, even if there are now too many.
func (s *Server) SetLimits(limits Limits) {
	limits.setDefaults()
	s.limits.Store(&limits)
}

func (s *Server) uptime() time.Duration { return time.Since(s.started) }

// Serve accepts connections until the listener fails or the server shuts down, and then closes the listener. name is
// the listener name that brokers advertise (see wire.Conn). A connection that implements peerConn is treated as
// coming from another node.
func (s *Server) Serve(listener net.Listener, name string) error {
	defer listener.Close()
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return ErrClosed
	}
	s.listeners[listener] = true
	s.goroutine.Add(1)
	s.mu.Unlock()
	defer s.goroutine.Done()
	wait := time.Duration(0)
	for {
		socket, err := listener.Accept()
		if s.isClosed() {
			if err == nil {
				socket.Close()
			}
			return ErrClosed
		}
		if err == nil {
			wait = 0
			s.add(socket, name)
			continue
		}
		if !transient(err) {
			return err
		}
		// No file descriptor is free, or a connection ended before Accept.
		wait = pause.Backoff{First: 5 * time.Millisecond, Longest: time.Second}.Next(wait)
		s.cfg.Logger.Warn().Err(err).Stringer("pause", wait.Round(time.Millisecond)).
			Msg("cannot accept a connection: close clients or raise the limit of open files")
		time.Sleep(wait)
	}
}

// transient reports whether a later Accept can succeed.
func transient(err error) bool {
	var temporary interface{ Temporary() bool }
	return errors.As(err, &temporary) && temporary.Temporary()
}

func (s *Server) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// add serves a connection. If there are too many, it closes this one or another.
func (s *Server) add(socket net.Conn, listener string) {
	c := newConn(s, socket, listener)
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		socket.Close()
		return
	}
	excess, setting := s.admit(c)
	if excess != nil {
		s.unregister(excess.info.IP(), excess)
	}
	if excess != c {
		s.register(c.info.IP(), c)
		s.goroutine.Add(2)
	}
	s.mu.Unlock()
	if excess != nil {
		s.cfg.Metrics.RequestRefused()
		excess.close(excess.exceeds(setting))
	}
	if excess == c {
		return
	}
	s.cfg.Metrics.ConnectionOpened()
	go func() {
		defer s.goroutine.Done()
		c.read()
	}()
	go func() {
		defer s.goroutine.Done()
		defer s.remove(c)
		c.write()
	}()
}

func (s *Server) remove(c *conn) {
	s.mu.Lock()
	s.unregister(c.info.IP(), c)
	s.mu.Unlock()
	s.cfg.Metrics.ConnectionClosed()
}

// Shutdown stops accepting connections and reading requests, and closes each connection once its responses have been
// sent. If ctx is done first, it closes the remaining connections and returns ctx.Err().
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.closed = true
	for l := range s.listeners {
		l.Close()
	}
	var conns []*conn
	for _, ofIP := range s.conns {
		conns = slices.AppendSeq(conns, maps.Keys(ofIP))
	}
	s.mu.Unlock()
	for _, c := range conns {
		c.drain()
	}
	if background.Await(ctx, s.goroutine.Wait) == nil {
		return nil
	}
	for _, c := range conns {
		c.close(ctx.Err())
	}
	s.goroutine.Wait()
	return ctx.Err()
}
