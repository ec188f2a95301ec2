package peer

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/wake"
)

const (
	wholeMessage = 0
	messagePart  = 1
	lastPart     = 2

	// partBytes is the size of a part. Larger messages are sent in parts.
	partBytes = 256 << 10
	// maxQueued and maxQueuedBytes limit the small messages queued for one node.
	maxQueued      = 4096
	maxQueuedBytes = 64 << 20
	// maxMessage limits the size of a message.
	maxMessage = 1 << 30
	// ackTimeout is the time without an acknowledgement after which a connection is closed.
	ackTimeout = 2 * time.Second
)

// outbox queues messages for one node. Its goroutine runs until the client is closed.
type outbox struct {
	client *Client
	node   int32
	wake   chan struct{}

	mu    sync.Mutex
	small [][]byte
	bytes int
	large []byte // at most one large message is queued; further ones are dropped
}

// put queues a message, or drops it if there are too many.
func (o *outbox) put(message []byte) {
	o.mu.Lock()
	switch {
	case len(message) > partBytes:
		if o.large == nil {
			o.large = message
		}
	case len(o.small) < maxQueued && o.bytes+len(message) <= maxQueuedBytes:
		o.small = append(o.small, message)
		o.bytes += len(message)
	}
	o.mu.Unlock()
	wake.Up(o.wake)
}

// take appends the next frames to buffer, and returns their number. There are none if the outbox is empty.
func (o *outbox) take(buffer []byte) (_ []byte, frames int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for n, message := range o.small {
		if n > 0 && len(buffer)+len(message) > partBytes {
			o.small = o.small[n:]
			return buffer, n
		}
		buffer = appendFrame(buffer, wholeMessage, message)
		o.bytes -= len(message)
	}
	frames = len(o.small)
	o.small = nil
	switch {
	case o.large == nil:
		return buffer, frames
	case len(o.large) > partBytes:
		buffer = appendFrame(buffer, messagePart, o.large[:partBytes])
		o.large = o.large[partBytes:]
	default:
		buffer = appendFrame(buffer, lastPart, o.large)
		o.large = nil
	}
	return buffer, frames + 1
}

// clear drops all queued messages, which would be stale by the time the connection is back.
func (o *outbox) clear() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.small = nil
	o.bytes = 0
	o.large = nil
}

func appendFrame(dst []byte, kind byte, data []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(data)+1))
	dst = append(dst, kind)
	return append(dst, data...)
}

// run connects and sends until the client is closed.
func (o *outbox) run() {
	ctx := o.client.ctx
	var p redial
	reported := ""
	for wake.Await(ctx, o.wake) {
		if !p.wait(ctx) {
			return
		}
		conn, _, err := o.client.connect(ctx, o.node, messageLane)
		if err != nil {
			p.failed()
			if err.Error() != reported {
				reported = err.Error()
				o.client.cfg.Logger.Debug().Int32("node", o.node).Err(err).Msg("cannot connect to a node, trying again")
			}
			o.clear()
			continue
		}
		p = redial{}
		reported = ""
		wake.Up(o.wake) // messages may be in the queue already
		err = o.serve(conn)
		conn.Close()
		o.client.cfg.Logger.Debug().Int32("node", o.node).AnErr("reason", err).Msg("connection to a node ended")
		o.clear()
	}
}

// errSilent means that the other node did not acknowledge a message in time.
var errSilent = errors.New("the node does not acknowledge messages")

// serve sends until the connection ends.
func (o *outbox) serve(conn net.Conn) error {
	var sent, confirmed atomic.Int64
	var readErr error // set before done is closed
	done := make(chan struct{})
	go func() {
		defer close(done)
		acks := make([]byte, 1024)
		for readErr == nil {
			var n int
			n, readErr = conn.Read(acks)
			confirmed.Add(int64(n))
		}
	}()
	defer func() {
		conn.Close()
		<-done
	}()
	silence := time.NewTicker(ackTimeout)
	defer silence.Stop()
	overdue := int64(0) // frames sent as of the last tick, which must be acknowledged by the next tick
	var buffer []byte
	for {
		select {
		case <-o.client.ctx.Done():
			return nil
		case <-done:
			return readErr
		case <-silence.C:
			if confirmed.Load() < overdue {
				return errSilent
			}
			overdue = sent.Load()
		case <-o.wake:
			for {
				var frames int
				buffer, frames = o.take(buffer[:0])
				if frames == 0 {
					break
				}
				if err := conn.SetWriteDeadline(time.Now().Add(ackTimeout)); err != nil {
					return err
				}
				if _, err := conn.Write(buffer); err != nil {
					return err
				}
				sent.Add(int64(frames))
			}
		}
	}
}

// receive reads and acknowledges messages until the connection ends.
func receive(conn io.ReadWriter, take func(message []byte)) error {
	var large []byte
	for {
		var header [5]byte
		if _, err := io.ReadFull(conn, header[:]); err != nil {
			return err
		}
		size := int64(binary.BigEndian.Uint32(header[:])) - 1
		if size < 0 || size > partBytes {
			return errors.New("invalid size of a frame")
		}
		data, err := readGrowing(conn, int(size))
		if err != nil {
			return err
		}
		switch header[4] {
		case wholeMessage:
			take(data)
		case messagePart, lastPart:
			if len(large)+len(data) > maxMessage {
				return errors.New("message is too large")
			}
			large = append(large, data...)
			if header[4] == lastPart {
				take(large)
				large = nil
			}
		default:
			return errors.New("invalid kind of a frame")
		}
		if _, err := conn.Write([]byte{1}); err != nil {
			return err
		}
	}
}
