package server

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// A request takes memory from two budgets, always in this order, so that requests never wait for each other in a cycle:
//
//   - Server.reading has the bytes of the request, from before they are read. A Produce request returns them as soon as its
//     records are in the logs. So while it waits for a slow replica, it keeps no other request from being read.
//   - Server.working has the decoded request and its response, from before the handler gets it until the response is sent.

const (
	// freeBytes is the size up to which a request or a response needs no budget. The limits of
	// connections bound this memory.
	freeBytes = readBufferBytes
	// deferredBytes is the size of deferred requests from which a reader stops.
	deferredBytes = 64 << 10
	// wideBytes is the decoded size of a Produce request with some thousand partitions.
	wideBytes = 1 << 20
	// guessBytes is reserved for a response until its size is known. Otherwise all connections of a
	// client could build large responses at the same time.
	guessBytes = 2 << 20
	// stallTime is how long a connection can hold memory without progress before it is overdue.
	stallTime = 2 * time.Second
	// slowestReader is the number of bytes per second at which a client must read a response.
	slowestReader = 32 << 10
)

// readFrame reads a request of size bytes, as soon as there is memory for it.
func (c *conn) readFrame(p *pending, size int, pooled bool) (*frame, error) {
	if c.limits().Memory == 0 || size <= freeBytes {
		return c.frame(size, pooled)
	}
	if err := c.awaitQuotaToRead(); err != nil {
		return nil, err
	}
	if err := c.server.reading.acquire(&p.read, c, size); err != nil {
		return nil, err
	}
	// the client did not cause the wait
	c.reading = &p.read
	c.progress = 0
	c.completeBy = time.Time{}
	f, err := c.frame(size, pooled)
	c.reading = nil
	p.read.extend(c.limits().RequestTime) // it may wait for earlier requests or for a quota
	return f, err
}

// received notes that n bytes have arrived. A request makes progress if it arrives fast enough to be complete within
// Limits.RequestTime. So a slow line is never a reason to close a connection whose request would succeed.
func (c *conn) received(n int) {
	if c.reading == nil {
		return
	}
	c.progress += n
	if float64(c.progress) >= float64(c.reading.size)*stallTime.Seconds()/c.limits().RequestTime.Seconds() {
		c.progress = 0
		c.reading.extend(stallTime)
	}
}

// pipelined reports whether a request can be handled while earlier Produce requests wait.
func (p *pending) pipelined() bool {
	return p.request.Key == wire.ProduceKey && p.request.Decoded <= wideBytes
}

// reserve waits for the memory that a request needs to be decoded and answered.
func (c *conn) reserve(p *pending) error {
	limits := c.limits()
	request := p.request
	if mayAmplify(request.Key) {
		p.work.guess = guessBytes
	}
	if limits.Memory > 0 && request.Decoded+p.work.guess > freeBytes {
		if err := c.server.working.acquire(&p.work, c, request.Decoded); err != nil {
			return err
		}
	}
	if request.Key == wire.ProduceKey {
		p.work.extend(limits.RequestTime) // it waits for disks and replicas, which is not the fault of its client
	} else {
		p.read.extend(stallTime)
	}
	return nil
}

// ReleaseRecords implements [wire.Frame].
func (p *pending) ReleaseRecords() {
	p.request.Body.(*kmsg.ProduceRequest).Topics = nil // they would keep the bytes from the garbage collector
	p.releaseFrame()
}

// releaseFrame frees the bytes of the request. Only the first call has an effect.
func (p *pending) releaseFrame() {
	if f := p.frame.Swap(nil); f != nil {
		p.conn.server.frames.put(f)
		p.read.release()
	}
}

// returnGuess frees the memory for the response to a request that has to wait. A JoinGroup request,
// for example, waits for other requests of the same client.
func (c *conn) returnGuess(p *pending) {
	if !mayAmplify(p.request.Key) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !p.answered {
		p.work.settle(0)
	}
}

// mayAmplify reports whether a small request can have a response that needs much memory. The other
// APIs keep producers and consumers running while their address has responses that it does not read.
// Fetch responses refer to files.
func mayAmplify(key int16) bool {
	switch kmsg.Key(key) {
	case kmsg.Produce, kmsg.Fetch, kmsg.ListOffsets, kmsg.ApiVersions, kmsg.FindCoordinator, kmsg.Heartbeat, kmsg.OffsetCommit,
		kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit, kmsg.EndTxn:
		return false
	}
	return true
}

// encoded counts the memory of a response whose body was encoded to size bytes.
func (p *pending) encoded(size int) {
	if !mayAmplify(p.request.Key) {
		return
	}
	if size > firstFrameBytes {
		p.conn.sendOnDemand()
	}
	memory := 4 * size // with the structs that it was encoded from
	for i := range p.response.Chunks {
		n := len(p.response.Chunks[i].Bytes)
		size, memory = size+n, memory+n
	}
	p.work.extend(stallTime + time.Duration(size/slowestReader)*time.Second)
	p.work.settle(memory)
}

// releaseMemory frees all budgets. The reader and the writer call it when they end.
func (c *conn) releaseMemory() {
	if c.budgeted.Load() {
		c.server.reading.releaseAll(c)
		c.server.working.releaseAll(c)
	}
}

// takeLargeOutput reports whether responses need a large buffer and can have one. Then the caller
// must call returnLargeOutput. These buffers are in addition to the budgets, and take up to an eighth as much.
func (c *conn) takeLargeOutput(batch []*pending) bool {
	size := 0
	for _, p := range batch {
		for i := range p.response.Chunks {
			size += p.response.Chunks[i].Len()
		}
	}
	if size <= freeBytes {
		return false
	}
	if inUse, memory := int(c.server.outputs.Add(1)), c.limits().Memory; memory > 0 && inUse*flushBytes > memory/8 {
		c.returnLargeOutput()
		c.sendOnDemand()
		return false
	}
	return true
}

func (c *conn) returnLargeOutput() { c.server.outputs.Add(-1) }

// sendOnDemand keeps the server from filling the kernel with responses that the client may never read.
func (c *conn) sendOnDemand() {
	if c.session != nil {
		limitUnsent(c.session.socket.Conn)
	} else {
		limitUnsent(c.socket)
	}
}
