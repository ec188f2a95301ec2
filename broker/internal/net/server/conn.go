package server

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// readBufferBytes is the size of a connection's read buffer. The rest of a larger request is read directly into the
// request's own memory.
const readBufferBytes = 16 << 10

// readBuffers pools read buffers, so that a flood of short connections doesn't keep the garbage collector busy.
var readBuffers = sync.Pool{New: func() any { return new([readBufferBytes]byte) }}

// The reasons to close a connection.
var (
	errTooLarge = errors.New("request is too large")
	errTooSmall = errors.New("request is smaller than a header")
	errIdle     = errors.New("connection was idle for too long")
	errPanic    = errors.New("handler panicked")
	errAsked    = errors.New("handler asked to close the connection")
	errDrained  = errors.New("server shut down")
)

// conn is one client connection.
//
// Whichever goroutine sets the closed field also closes the socket. Responses that have already been taken from the
// queue are released by the goroutine that took them.
type conn struct {
	server *Server
	socket net.Conn
	info   wire.Conn
	logger zerolog.Logger
	ctx    context.Context
	cancel context.CancelFunc

	session *session // nil on a listener without TLS and SASL

	// Only the reader uses these.
	buffer     []byte
	start, end int // buffer[start:end] is unread
	batch      []*pending
	completeBy time.Time    // deadline for the request being read; zero until the reader blocks on it
	reading    *hold        // memory reserved for the request being read, or nil
	progress   int          // bytes received since that hold was last extended
	unread     wire.Request // stands in for a large request that hasn't been read yet; see awaitQuotaToRead

	clientKey uint64      // a hash of its wire.Client; set before the first request
	budgeted  atomic.Bool // whether it has ever used a budget

	mu       sync.Mutex
	ready    sync.Cond // the first request in queue has a response, or the connection ends
	room     sync.Cond // the queue has room, or the connection ends
	queue    []*pending
	bytes    int       // size of the requests in queue
	deferred int       // number of requests at the end of queue that must wait for earlier ones
	open     int       // number of requests in the handler that have no response
	produces bool      // whether the open requests are Produce requests
	busy     bool      // whether the reader will call sendReady, so that respond need not wake the writer
	sending  bool      // whether the reader or the writer is currently sending responses
	sent     time.Time // when the last responses were sent
	draining bool      // whether the reader must stop
	closed   bool
}

// pending is a request in the queue of its connection.
type pending struct {
	conn       *conn
	request    *wire.Request
	frame      atomic.Pointer[frame] // nil after releaseFrame
	arrived    time.Time
	response   wire.Response
	answered   bool
	sent       int  // size of the response
	read, work hold // memory reserved from Server.reading and Server.working
}

func newConn(s *Server, socket net.Conn, listener string) *conn {
	c := &conn{server: s, socket: socket}
	c.info.ID = s.lastID.Add(1)
	c.info.Listener = listener
	c.info.Principal = "User:ANONYMOUS"
	c.info.RemoteAddr = socket.RemoteAddr()
	c.secure()
	c.logger = s.cfg.Logger.With().Uint64("connection", c.info.ID).Stringer("client", c.info.RemoteAddr).Logger()
	c.ready.L = &c.mu
	c.room.L = &c.mu
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

func (c *conn) limits() *Limits { return c.server.limits.Load() }

// client returns the client's identity. It is safe to call while the reader is still handling the login.
func (c *conn) client() wire.Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.info.Client()
}

// close closes the connection. Only the first call has an effect.
func (c *conn) close(reason error) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.closed = true
	var releases []func() // responses that arrive later are released by respond
	for _, p := range c.queue {
		if p.answered && p.response.Release != nil {
			releases = append(releases, p.response.Release)
		}
	}
	c.queue = nil
	c.bytes = 0
	c.ready.Broadcast()
	c.room.Broadcast()
	c.mu.Unlock()
	c.cancel()
	c.socket.Close()
	for _, release := range releases {
		release()
	}
	c.logger.Debug().AnErr("reason", reason).Msg("connection closed")
}

// drain stops the reader and asks the handler to answer waiting requests. Then the writer closes the
// connection.
func (c *conn) drain() {
	c.mu.Lock()
	c.draining = true
	c.room.Broadcast()
	c.ready.Broadcast()
	c.mu.Unlock()
	_ = c.socket.SetReadDeadline(time.Unix(1, 0)) // interrupts a read
	c.cancel()
}

// read is the reader goroutine's main loop.
func (c *conn) read() {
	defer c.survive("panic while decoding a request or encoding a response")
	defer c.handOver()
	defer c.releaseBuffer() // release it explicitly, because a waiting request can keep c alive long after the reader exits
	if err := c.awaitConnectionQuota(); err != nil {
		c.refuse(err)
		return
	}
	if err := c.logIn(); err != nil {
		c.close(err)
		return
	}
	c.clientKey = maphash.Comparable(c.server.seed, c.client())
	c.info.Line = &c.server.lines[c.clientKey%uint64(len(c.server.lines))]
	defer c.releaseMemory()
	for c.sendReady() && c.waitForRoom() {
		p, err := c.next()
		if err != nil {
			c.refuse(err)
			return
		}
		if c.start == c.end {
			c.releaseBuffer() // don't hold the buffer while the request waits for a quota or for memory
		}
		if err := c.awaitQuota(p.request); err != nil {
			p.releaseFrame()
			c.refuse(err)
			return
		}
		queued, now := c.push(p)
		switch {
		case !queued:
			p.releaseFrame()
			return
		case now:
			c.handle(p)
		}
	}
}

// handle decodes a request and calls the handler. The caller has checked with begin that the request need not wait.
func (c *conn) handle(p *pending) {
	defer c.survive("panic while handling a request")
	if err := c.reserve(p); err != nil {
		c.close(err)
		return
	}
	if p.request.Timed {
		defer c.chargeTime(p.request, time.Now())
	}
	if err := p.request.DecodeBody(); err != nil {
		c.server.cfg.Metrics.RequestRefused()
		c.close(err)
		return
	}
	if c.session == nil || !c.session.intercept(p) {
		c.server.cfg.Handle(c.ctx, p.request, p.respond)
	}
	c.returnGuess(p)
}

// handOver leaves sending responses to the writer. The reader calls it before it blocks or exits.
func (c *conn) handOver() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy = false
	c.ready.Signal()
}

// survive recovers from a panic that a request caused, and closes the connection.
func (c *conn) survive(what string) {
	if v := recover(); v != nil {
		c.logger.Error().Str("panic", fmt.Sprint(v)).Bytes("stack", debug.Stack()).Msg(what + ", closing the connection: please report this")
		c.close(errPanic)
	}
}

// refuse ends the reader after an error.
func (c *conn) refuse(err error) {
	c.mu.Lock()
	draining := c.draining
	c.mu.Unlock()
	if draining {
		return // the writer closes the connection after the last response
	}
	var network net.Error
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, errIdle), errors.As(err, &network),
		errors.Is(err, io.ErrClosedPipe):
	default:
		c.server.cfg.Metrics.RequestRefused()
	}
	c.close(err)
}

// sendReady sends the finished responses from the reader goroutine. Most requests are answered immediately, and
// waking the writer would cost more than sending a small response. If a Produce request is followed by another
// buffered request, sendReady holds off so that their responses can be sent together. It returns false if the reader
// must stop.
func (c *conn) sendReady() bool {
	c.mu.Lock()
	sendLater := c.busy && c.produces && c.complete() && !c.full()
	if !c.busy || sendLater {
		c.mu.Unlock()
		return true
	}
	c.busy = false
	if c.sending || len(c.queue) == 0 || !c.queue[0].answered {
		if c.deferred > 0 {
			c.ready.Signal() // the writer may now be able to handle a deferred request
		}
		c.mu.Unlock()
		return true
	}
	c.batch = c.take(c.batch[:0])
	c.mu.Unlock()
	err := c.send(c.batch)
	clear(c.batch)
	if err != nil {
		c.close(err)
	}
	return err == nil
}

// complete reports whether the next request is fully buffered.
func (c *conn) complete() bool {
	unread := c.buffer[c.start:c.end]
	return len(unread) >= 4 && int64(len(unread)-4) >= int64(binary.BigEndian.Uint32(unread))
}

// full reports whether the reader must wait for responses. The caller holds mu.
func (c *conn) full() bool {
	limits := c.limits()
	deferred := 0
	for _, p := range c.queue[max(len(c.queue)-c.deferred, 0):] {
		deferred += p.request.Size
	}
	return deferred >= deferredBytes || len(c.queue) >= limits.InFlight || c.bytes >= limits.InFlightBytes
}

// waitForRoom waits until the queue has room. It reports false if the reader must stop.
func (c *conn) waitForRoom() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed && !c.draining && c.full() {
		// Limit the wait, because the server can't detect a disconnect while it isn't reading.
		timer := time.AfterFunc(c.limits().Idle, func() { c.close(errIdle) })
		defer timer.Stop()
	}
	for !c.closed && !c.draining && c.full() {
		c.room.Wait()
	}
	return !c.closed && !c.draining
}

// push adds a request to the queue unless the connection is closed. If now is true, the reader must
// handle the request. Otherwise the writer does so later, and the reader continues to read, so that it
// notices when the client disconnects.
func (c *conn) push(p *pending) (queued, now bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false, false
	}
	c.queue = append(c.queue, p)
	c.bytes += p.request.Size
	if c.deferred > 0 || !c.begin(p) {
		c.deferred++
		return true, false
	}
	// On an inter-node connection, leave sending to the writer. Many callers share the connection, so the reader must not
	// stall on a large response.
	c.busy = !c.server.cfg.Overlap
	return true, true
}

// begin counts a request as being handled. It reports false if the request must wait for earlier
// ones, as the package documentation describes. The caller holds mu.
func (c *conn) begin(p *pending) bool {
	produce := p.pipelined()
	// Responses can be large, so don't build another one until the client has read the previous ones.
	unsent := !produce && (c.sending || c.queue[0] != p)
	conflicts := c.open > 0 && !(produce && c.produces)
	if (unsent || conflicts) && !c.server.cfg.Overlap {
		return false
	}
	c.open++
	c.produces = produce
	return true
}

// next reads and checks one request. Its body is decoded later, when there is memory for that.
func (c *conn) next() (*pending, error) {
	c.completeBy = time.Time{}
	if err := c.fill(4+wire.HeaderPrefix, true); err != nil {
		return nil, err
	}
	size := int(int32(binary.BigEndian.Uint32(c.buffer[c.start:])))
	if size < wire.HeaderPrefix {
		return nil, fmt.Errorf("%w: %d bytes", errTooSmall, size)
	}
	limit := c.limits().OrdinaryBytes
	pooled := false
	key := wire.PeekKey(c.buffer[c.start+4:])
	if key == wire.ProduceKey {
		limit = c.limits().RequestBytes
		pooled = true
	}
	if size > limit {
		return nil, fmt.Errorf("%w: %s has %d bytes, the limit is %d", errTooLarge, wire.Name(key), size, limit)
	}
	c.start += 4
	// Read as much as fits in the buffer first, so that a client can't reserve memory just by claiming a large size.
	if err := c.fill(min(size, readBufferBytes-4), false); err != nil {
		return nil, err
	}
	p := &pending{conn: c}
	f, err := c.readFrame(p, size, pooled)
	if err != nil {
		return nil, err
	}
	request, err := c.server.cfg.Table.Check(f.bytes)
	if err != nil {
		c.server.frames.put(f)
		return nil, err
	}
	request.Conn = &c.info
	request.Frame = p
	p.request = request
	p.arrived = time.Now()
	p.frame.Store(f)
	return p, nil
}

// frame reads size bytes into new or pooled memory.
func (c *conn) frame(size int, pooled bool) (*frame, error) {
	frames := &c.server.frames
	f := frames.get(min(size, firstFrameBytes), pooled)
	n := copy(f.bytes[:min(size, cap(f.bytes))], c.buffer[c.start:c.end])
	f.bytes = f.bytes[:n]
	c.start += n
	for len(f.bytes) < size {
		if len(f.bytes) == cap(f.bytes) {
			f = frames.grow(f, size, pooled)
		}
		n, err := c.receive(f.bytes[len(f.bytes):min(size, cap(f.bytes))], false)
		f.bytes = f.bytes[:len(f.bytes)+n]
		if err != nil {
			frames.put(f)
			return nil, err
		}
	}
	return f, nil
}

// fill reads until the buffer holds n unread bytes. The between argument is true at a request boundary, where the
// client may be idle.
func (c *conn) fill(n int, between bool) error {
	if c.buffer == nil {
		c.buffer = readBuffers.Get().(*[readBufferBytes]byte)[:]
	}
	if c.start == c.end {
		c.start = 0
		c.end = 0
	} else if len(c.buffer)-c.start < n {
		c.end = copy(c.buffer, c.buffer[c.start:c.end])
		c.start = 0
	}
	for c.end-c.start < n {
		got, err := c.receive(c.buffer[c.end:], between && c.start == c.end)
		c.end += got
		if err != nil {
			return err
		}
	}
	return nil
}

// releaseBuffer returns the read buffer to the pool, discarding any unread bytes.
func (c *conn) releaseBuffer() {
	if c.buffer != nil {
		readBuffers.Put((*[readBufferBytes]byte)(c.buffer))
	}
	c.buffer = nil
	c.start = 0
	c.end = 0
}

// receive reads at least one byte from the socket. Between requests, the idle timeout runs from the last response,
// and is suspended while any request is unanswered.
func (c *conn) receive(b []byte, between bool) (int, error) {
	idle := c.limits().Idle
	now := time.Now()
	until := now.Add(idle)
	if !between && c.completeBy.IsZero() {
		c.completeBy = now.Add(c.limits().RequestTime)
	}
	timed := !between && c.completeBy.Before(until)
	if timed {
		until = c.completeBy
	}
	for {
		if err := c.setReadDeadline(until); err != nil {
			return 0, err
		}
		n, err := c.socket.Read(b)
		switch {
		case n > 0:
			c.received(n)
			return n, nil
		case err == nil:
			continue
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return 0, err
		}
		now = time.Now()
		if timed && !now.Before(until) { // check the clock, because drain also causes a timeout error
			return 0, c.exceeds(timeSetting)
		}
		until = c.lastMove(now).Add(idle)
		if !between || !until.After(now) {
			return 0, errIdle
		}
	}
}

// lastMove returns when the last response was sent, or now if any request is still in progress.
func (c *conn) lastMove(now time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) > 0 || c.sending {
		return now
	}
	return c.sent
}

// setReadDeadline sets the deadline of the next read, unless drain has set its own.
func (c *conn) setReadDeadline(until time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.draining {
		return errDrained
	}
	return c.socket.SetReadDeadline(until)
}

// respond is the wire.Responder of the request.
func (p *pending) respond(r wire.Response) {
	c := p.conn
	c.mu.Lock()
	if p.answered {
		c.mu.Unlock()
		c.logger.Error().Str("api", wire.Name(p.request.Key)).Msg("second response to a request ignored: please report this")
		if r.Release != nil {
			r.Release()
		}
		return
	}
	p.answered = true
	p.response = r
	c.open--
	closed := c.closed
	if !closed && !c.busy && c.queue[0] == p {
		c.ready.Signal()
	}
	c.mu.Unlock()
	if p.request.Key == wire.ProduceKey {
		p.releaseFrame() // other APIs keep their frame, because the response may refer to it
	}
	if closed && r.Release != nil {
		r.Release()
	}
}
