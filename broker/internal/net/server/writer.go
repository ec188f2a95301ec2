package server

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/wire"
)

const (
	// flushBytes is the size at which buffered responses are flushed.
	flushBytes = 256 << 10
	// copyBytes is the size of the pieces in which a file is read.
	copyBytes = 64 << 10
	// copiedBytes is the largest chunk that is copied into the output buffer, rather than sent as a separate buffer.
	copiedBytes = 1 << 10
	// sendfileFrom is the size at which sendfile becomes faster than a read and a write.
	sendfileFrom = 64 << 10
)

// write is the writer goroutine's main loop. It closes the connection on exit.
func (c *conn) write() {
	defer c.survive("panic while encoding a response")
	defer c.releaseMemory()
	var batch []*pending
	for {
		batch = c.pop(batch[:0])
		if len(batch) == 0 {
			c.close(errDrained) // does nothing if the connection is already closed
			return
		}
		if err := c.send(batch); err != nil {
			c.close(err)
			return
		}
		clear(batch)
	}
}

// pop waits until the head of the queue has been answered, and then dequeues the leading answered requests. It
// returns nil if the connection is closing. While waiting, it handles deferred requests as they become ready.
func (c *conn) pop(batch []*pending) []*pending {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.closed {
		switch {
		case c.sending: // the reader is sending
			c.ready.Wait()
		case len(c.queue) > 0 && c.queue[0].answered:
			return c.take(batch)
		case len(c.queue) == 0 && c.draining:
			return nil
		case c.deferred > 0 && c.begin(c.queue[len(c.queue)-c.deferred]):
			c.handleDeferred()
		default:
			c.ready.Wait()
		}
	}
	return nil
}

// take dequeues the leading requests that have been answered. The caller holds mu, and must pass the result to send.
func (c *conn) take(batch []*pending) []*pending {
	for _, p := range c.queue {
		if !p.answered {
			break
		}
		batch = append(batch, p)
		c.bytes -= p.request.Size
	}
	c.queue = slices.Delete(c.queue, 0, len(batch))
	c.room.Signal()
	c.sending = true
	return batch
}

// handleDeferred handles the first deferred request. The caller holds mu.
func (c *conn) handleDeferred() {
	p := c.queue[len(c.queue)-c.deferred]
	c.mu.Unlock()
	c.handle(p)
	c.mu.Lock()
	c.deferred-- // only now, so that the reader can't start a later request in the meantime
	c.room.Signal()
}

// output collects responses to send them together.
type output struct {
	conn    *conn
	head    []byte      // headers, encoded bodies, small chunks
	sealed  int         // number of bytes of head that are in list
	list    net.Buffers // in order: parts of head and large chunks
	sending net.Buffers // a copy of list for the write to consume
	size    int         // number of collected bytes
	limit   int         // size at which head is flushed
}

var (
	smallOutputPool = sync.Pool{New: func() any { return &output{limit: freeBytes} }}
	largeOutputPool = sync.Pool{New: func() any { return &output{limit: flushBytes} }}
)

// send sends the responses of a batch and releases them.
func (c *conn) send(batch []*pending) error {
	pool := &smallOutputPool
	if c.takeLargeOutput(batch) {
		defer c.returnLargeOutput()
		pool = &largeOutputPool
	}
	o := pool.Get().(*output)
	o.conn = c
	defer func() { // runs even if encoding panics
		for _, p := range batch {
			p.releaseFrame()
			p.work.release()
			if p.response.Release != nil {
				p.response.Release()
			}
		}
		o.free(pool)
	}()
	for _, p := range batch {
		if err := o.add(p); err != nil {
			return err
		}
		if p.response.Close {
			if err := o.flush(); err != nil {
				return err
			}
			return errAsked
		}
	}
	if err := o.flush(); err != nil {
		return err
	}
	now := time.Now()
	for _, p := range batch {
		c.server.cfg.Metrics.RequestServed(p.request.Key, p.request.Size, p.sent, now.Sub(p.arrived))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sending = false
	c.sent = now
	if len(c.queue) > 0 || c.draining {
		c.ready.Signal() // the writer may have waited for the reader
	}
	return nil
}

// free returns the memory to the pool. All writes must have ended.
func (o *output) free(pool *sync.Pool) {
	if cap(o.head) > 2*o.limit {
		o.head = nil
	}
	list := o.list[:cap(o.list)]
	clear(list)
	*o = output{head: o.head[:0], list: list[:0], limit: o.limit}
	pool.Put(o)
}

// add buffers a response, and flushes once enough has accumulated.
func (o *output) add(p *pending) error {
	if p.response.Empty() {
		return nil
	}
	before := len(o.head)
	err := o.encode(p)
	if err != nil {
		o.conn.logger.Error().Err(err).Msg("invalid response from a handler, closing the connection: please report this")
		return err
	}
	p.sent = len(o.head) - before
	o.size += p.sent
	p.encoded(p.sent)
	for i := range p.response.Chunks {
		chunk := &p.response.Chunks[i]
		if chunk.File != nil {
			err = o.addFile(chunk)
		} else {
			o.addBytes(chunk.Bytes)
		}
		if err != nil {
			if errors.Is(err, errUnreadable) {
				chunk.File.Unreadable()
			}
			return err
		}
		p.sent += chunk.Len()
	}
	if o.size >= flushBytes {
		return o.flush()
	}
	return nil
}

// encode appends a response without its chunks to head.
func (o *output) encode(p *pending) (err error) {
	if p.request.Timed {
		defer o.conn.chargeTime(p.request, time.Now())
	}
	o.head, err = wire.AppendResponse(o.head, p.request, &p.response)
	return err
}

// addBytes adds an in-memory chunk. It copies a small chunk, because that is cheaper than passing the kernel another
// buffer.
func (o *output) addBytes(b []byte) {
	o.size += len(b)
	if len(b) <= copiedBytes && len(o.head) < o.limit {
		o.head = append(o.head, b...)
		return
	}
	o.seal()
	o.list = append(o.list, b)
}

// errUnreadable means that the file of a chunk cannot be read.
var errUnreadable = errors.New("cannot read a log")

// addFile sends a large range of a file with sendfile, and reads a small one.
func (o *output) addFile(chunk *wire.Chunk) error {
	if chunk.Size >= sendfileFrom {
		if err := o.flush(); err != nil {
			return err
		}
		if sent, err := o.sendFile(chunk); sent || err != nil {
			return err
		}
	}
	for at := 0; at < chunk.Size; {
		n := min(chunk.Size-at, copyBytes, max(o.limit-o.size, copiedBytes))
		start := len(o.head)
		o.head = append(o.head, make([]byte, n)...)
		if _, err := chunk.File.ReadAt(o.head[start:], chunk.Position+int64(at)); err != nil {
			return fmt.Errorf("%w: %d bytes at %d: %w", errUnreadable, n, chunk.Position+int64(at), err)
		}
		at += n
		o.size += n
		if o.size >= o.limit {
			if err := o.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// seal adds the new bytes of head to list.
func (o *output) seal() {
	if n := len(o.head); n > o.sealed {
		o.list = append(o.list, o.head[o.sealed:n:n])
		o.sealed = n
	}
}

// flush sends everything that was collected.
func (o *output) flush() error {
	o.seal()
	if len(o.list) == 0 {
		return nil
	}
	if err := o.extendDeadline(); err != nil {
		return err
	}
	o.sending = o.list
	_, err := o.sending.WriteTo(o.conn.socket)
	o.list = o.list[:0]
	o.head = o.head[:0]
	o.sealed = 0
	o.size = 0
	return err
}

// extendDeadline allows the client another Limits.Idle to receive data.
func (o *output) extendDeadline() error {
	return o.conn.socket.SetWriteDeadline(time.Now().Add(o.conn.limits().Idle))
}
