package server

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// A request reserves memory from two budgets. It always does so in this order, so requests can't deadlock:
//
//   - Server.reading covers the raw request, and is reserved before the request is read. A Produce request releases
//     it as soon as its records are in the logs, so waiting for a slow replica doesn't keep other requests from being
//     read.
//   - Server.working covers the decoded request and its response. It is held from before the handler runs until the
//     response has been sent.

const (
	// freeBytes is the largest request or response that is exempt from the budgets. The connection limits bound this
	// memory instead.
	freeBytes = readBufferBytes
	// deferredBytes is the total size of deferred requests at which the reader stops reading.
	deferredBytes = 64 << 10
	// wideBytes is the largest decoded size at which a Produce request may still be handled concurrently with other
	// Produce requests. It allows for a few thousand partitions.
	wideBytes = 1 << 20
	// guessBytes is reserved for a response until its size is known. Otherwise all connections of a
	// client could build large responses at the same time.
	guessBytes = 2 << 20
	// stallTime is how long a connection can hold memory without progress before it is overdue.
	stallTime = 2 * time.Second
	// slowestReader is the minimum rate, in bytes per second, at which a client must read a response.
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
	// Restart the request's deadline, because the wait for memory wasn't the client's fault.
	c.reading = &p.read
	c.progress = 0
	c.completeBy = time.Time{}
	f, err := c.frame(size, pooled)
	c.reading = nil
	p.read.extend(c.limits().RequestTime) // allow time to wait for earlier requests or for a quota
	return f, err
}

// received records that n bytes have arrived. A request counts as making progress if it is arriving fast enough to
// finish within Limits.RequestTime. So a client on a slow link is never evicted during a request that would have
// succeeded.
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
		p.work.extend(limits.RequestTime) // waiting for disks and replicas isn't the client's fault
	} else {
		p.read.extend(stallTime)
	}
	return nil
}

// ReleaseRecords implements [wire.Frame].
func (p *pending) ReleaseRecords() {
	p.request.Body.(*kmsg.ProduceRequest).Topics = nil // drop the references, so that the bytes can be garbage collected
	p.releaseFrame()
}

// releaseFrame frees the bytes of the request. Only the first call has an effect.
func (p *pending) releaseFrame() {
	if f := p.frame.Swap(nil); f != nil {
		p.conn.server.frames.put(f)
		p.read.release()
	}
}

// returnGuess frees the memory reserved for a response if the handler didn't answer immediately. Holding it could
// deadlock: a JoinGroup request, for example, waits for other requests from the same client.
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

// mayAmplify reports whether a small request to this API can produce a response that takes a lot of memory. The APIs
// that producers and consumers depend on are exempt, so they keep working even if another connection from the same
// address isn't reading its responses. Fetch responses take little memory, because they refer to files.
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
	memory := 4 * size // an estimate that includes the structs from which the body was encoded
	for i := range p.response.Chunks {
		n := len(p.response.Chunks[i].Bytes)
		size, memory = size+n, memory+n
	}
	p.work.extend(stallTime + time.Duration(size/slowestReader)*time.Second)
	p.work.settle(memory)
}

// releaseMemory frees everything that the connection holds in both budgets. The reader and the writer call it on exit.
func (c *conn) releaseMemory() {
	if c.budgeted.Load() {
		c.server.reading.releaseAll(c)
		c.server.working.releaseAll(c)
	}
}

// takeLargeOutput reports whether a batch of responses needs a large output buffer and one is available. If so, the
// caller must call returnLargeOutput. These buffers don't count against the budgets, but are limited to an eighth of
// Limits.Memory.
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
