package server

import (
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

const (
	// freeBytes is the size up to which a request or a response needs no budget. The limits of
	// connections bound this memory.
	freeBytes = readBufferBytes
	// deferredBytes is the memory of deferred requests from which a reader stops.
	deferredBytes = 64 << 10
	// largeBytes is more than producers send by default. Larger requests have their own budget, so
	// that they do not delay ordinary ones from the same address.
	largeBytes = 2 << 20
	// spoolBytes is the size above which a request waits in a file until it is complete.
	spoolBytes = 16 << 20
	// wideBytes is the decoded size of a Produce request with some thousand partitions.
	wideBytes = 1 << 20
	// guessBytes is reserved for a response until its size is known. Otherwise all connections of a
	// client could build large responses at the same time.
	guessBytes = 2 << 20

	// encodePenalty is the penalty for each byte of a large response that has to be built.
	encodePenalty = 40 * time.Nanosecond

	// If a request in a file is incomplete or malformed, the server reads the next ones of that client slowly for
	// slowSpoolTime. It pauses for slowSpoolPause after each firstFrameBytes, which allows 16 MiB per second.
	slowSpoolTime  = time.Minute
	slowSpoolPause = 4 * time.Millisecond

	// While other requests wait for its memory, a connection must transfer progressBytes in each
	// stallTime.
	stallTime     = 2 * time.Second
	progressBytes = 128 << 10

	// These limit the connections that send through a large buffer. Others use a small one.
	largeOutputs          = 256
	largeOutputsPerClient = 16
)

// budgets divide Limits.Memory. A request takes one of the first two, and then one of the others.
type budgets struct {
	reading, readingLarge *budget // until the handler gets the request
	producing             *budget // Produce requests, until their records are durable
	answering             *budget // other requests and their responses, until these are sent
}

func newBudgets(memory int) *budgets {
	part := memory / 4
	return &budgets{newBudget(part, part/16), newBudget(part, part/16), newBudget(part, part/2), newBudget(part, part/8)}
}

// SpoolFile is a temporary file. Close removes it.
type SpoolFile interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// readFrame reads a request of size bytes, as soon as there is memory for it.
func (c *conn) readFrame(p *pending, size int, pooled bool) (f *frame, err error) {
	limits, all := &c.server.cfg.Limits, c.server.budgets
	if all == nil || size <= freeBytes {
		return c.frame(size, pooled)
	}
	if wire.PeekKey(c.buffer[c.start:]) == wire.ProduceKey {
		if err := c.awaitQuotaToRead(); err != nil {
			return nil, err
		}
	}
	b := all.reading
	if size > largeBytes {
		b = all.readingLarge
	}
	if err := b.acquire(&p.read, c, size, stallTime); err != nil {
		return nil, err
	}
	c.reading, c.progress, c.completeBy = &p.read, 0, time.Time{} // the client did not cause the wait
	if size > spoolBytes && limits.Spool != nil {
		f, err = c.spool(size)
	} else {
		f, err = c.frame(size, pooled)
	}
	c.reading = nil
	return f, err
}

// received notes that n bytes have arrived.
func (c *conn) received(n int) {
	if c.reading == nil {
		return
	}
	if c.progress += n; c.progress >= progressBytes {
		c.progress = 0
		c.reading.extend(0, stallTime)
	}
}

// spool reads a request through a file, so that it needs memory only if it is complete.
func (c *conn) spool(size int) (*frame, error) {
	failed := func(err error) (*frame, error) {
		c.server.spoolLogger.Warn().Err(err).Int("bytes", size).Msg("cannot store a large request, closing its connection: check the disk")
		return nil, err
	}
	file, err := c.server.cfg.Limits.Spool(size)
	if err != nil {
		return failed(err)
	}
	defer file.Close()
	for at := 0; at < size; at += firstFrameBytes {
		piece, err := c.frame(min(size-at, firstFrameBytes), true)
		if err != nil {
			c.slowSpools()
			return nil, err
		}
		_, err = file.WriteAt(piece.bytes, int64(at))
		c.server.frames.put(piece)
		if err != nil {
			return failed(err)
		}
		c.paceSpool()
	}
	c.reading.extend(0, c.server.cfg.Limits.RequestTime)
	f := &frame{bytes: make([]byte, size)}
	if n, err := file.ReadAt(f.bytes, 0); n < size {
		return failed(err)
	}
	return f, nil
}

// slowSpools notes that the client has wasted a file. Quotas count only valid requests, so it could otherwise keep a
// processor and the disk busy for free.
func (c *conn) slowSpools() {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	c.account.slowUntil = time.Now().Add(slowSpoolTime)
}

// paceSpool pauses if the client has recently wasted a file.
func (c *conn) paceSpool() {
	c.server.mu.Lock()
	slow := time.Now().Before(c.account.slowUntil)
	c.server.mu.Unlock()
	if !slow {
		return
	}
	began := time.Now()
	c.delay(spoolCause, slowSpoolPause)
	if !c.completeBy.IsZero() {
		c.completeBy = c.completeBy.Add(time.Since(began)) // the request must not time out because of the pause
	}
}

// pipelined reports whether a request can be handled while earlier Produce requests wait.
func (p *pending) pipelined() bool {
	return p.request.Key == wire.ProduceKey && p.request.Decoded <= wideBytes
}

func (p *pending) memory() int { return p.request.Size + p.request.Decoded }

// reserve waits for the memory that a request needs while it is handled.
func (c *conn) reserve(p *pending) error {
	defer p.read.release()
	switch all, small := c.server.budgets, p.memory() <= freeBytes; {
	case all == nil, small && !mayAmplify(p.request.Key):
		return nil
	case p.pipelined():
		return all.producing.acquire(&p.work, c, p.memory(), 0)
	default:
		if mayAmplify(p.request.Key) {
			p.work.guess = guessBytes
		}
		return all.answering.acquire(&p.work, c, p.memory(), stallTime)
	}
}

// returnGuess frees the memory for the response to a request that has to wait. A JoinGroup request,
// for example, waits for other requests of the same client.
func (c *conn) returnGuess(p *pending, penalized bool) {
	if !mayAmplify(p.request.Key) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !p.answered || penalized {
		p.work.extend(0, stallTime)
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
		p.conn.info.Penalize(time.Duration(size) * encodePenalty)
		p.conn.sendOnDemand()
	}
	memory := 4 * size // with the structs that it was encoded from
	for i := range p.response.Chunks {
		n := len(p.response.Chunks[i].Bytes)
		size, memory = size+n, memory+n
	}
	p.work.extend(memory, stallTime*time.Duration(1+size/progressBytes))
}

// releaseMemory frees all budgets. The reader and the writer call it when they end.
func (c *conn) releaseMemory() {
	if all := c.server.budgets; c.budgeted.Load() {
		for _, b := range []*budget{all.reading, all.readingLarge, all.producing, all.answering} {
			b.releaseAll(c)
		}
	}
}

// takeLargeOutput reports whether responses need a large buffer and can have one. Then the caller
// must call returnLargeOutput.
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
	own, all := c.account.outputs.Add(1), c.server.outputs.Add(1)
	if c.server.budgets != nil && (own > largeOutputsPerClient || all > largeOutputs) {
		c.returnLargeOutput()
		c.sendOnDemand()
		return false
	}
	return true
}

func (c *conn) returnLargeOutput() {
	c.account.outputs.Add(-1)
	c.server.outputs.Add(-1)
}

// sendOnDemand keeps the server from filling the kernel with responses that the client may never read.
func (c *conn) sendOnDemand() {
	if c.session != nil {
		limitUnsent(c.session.socket.Conn)
	} else {
		limitUnsent(c.socket)
	}
}
