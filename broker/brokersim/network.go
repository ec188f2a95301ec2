package brokersim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// ErrUnreachable means that the request or its response was lost.
var ErrUnreachable = errors.New("sim: no answer")

// address identifies a node or a client. Nodes use their node ID, and clients are numbered from firstClient.
type address = int32

const firstClient address = 1000

// network loses, delays, reorders and repeats messages. The link between two addresses can be cut in
// one or both directions.
type network struct {
	c       *Cluster
	cut     map[[2]address]bool
	loss    int           // lost messages per 1,000
	slow    int           // delayed messages per 1,000
	repeat  int           // duplicated messages per 1,000
	late    time.Duration // the longest delay of a slow message
	streams map[stream]*connection
}

// stream names a connection.
type stream struct {
	from, to address
	lane     string
}

// connection keeps messages in order. It breaks when a message is lost.
type connection struct {
	generation int
	requests   time.Duration // when the last request arrives
	answers    time.Duration // when the last response arrives
}

func newNetwork(c *Cluster) *network {
	return &network{c: c, cut: map[[2]address]bool{}, streams: map[stream]*connection{}}
}

// reaches randomly decides whether a message arrives, and with what delay.
func (n *network) reaches(from, to address) (time.Duration, bool) {
	s := n.c.s
	stats := &n.c.stats
	if n.cut[[2]address{from, to}] {
		stats.CutMessages++
		return 0, false
	}
	if s.Chance(n.loss) {
		stats.LostMessages++
		return 0, false
	}
	delay := s.Between(50*time.Microsecond, 1500*time.Microsecond)
	if s.Chance(n.slow) {
		stats.LateMessages++
		delay = s.Between(delay, n.late)
	}
	return delay, true
}

// send sends a message that belongs to no connection. It may be lost, overtake others and arrive
// twice.
func (n *network) send(from, to address, deliver func(message []byte), message []byte) {
	times := 1
	if n.c.s.Chance(n.repeat) {
		n.c.stats.RepeatedMessages++
		times = 2
	}
	for range times {
		if delay, ok := n.reaches(from, to); ok {
			n.c.s.After(delay, func() { deliver(message) })
		}
	}
}

// on returns the connection of a stream.
func (n *network) on(k stream) *connection {
	c := n.streams[k]
	if c == nil {
		c = &connection{}
		n.streams[k] = c
	}
	return c
}

// inOrder extends a message's delay as needed to keep it from overtaking the connection's previous message.
func (n *network) inOrder(last *time.Duration, delay time.Duration) time.Duration {
	*last = max(n.c.s.now+delay, *last+time.Microsecond)
	return *last - n.c.s.now
}

// server serves requests. reply sends the encoded response.
type server interface {
	serve(from address, frame []byte, internal bool, reply func(answer []byte))
	alive() *Life // nil without a running process
	ended(stream) // called when a connection has ended
}

// exchange is a request in progress.
type exchange struct {
	n          *network
	stream     stream
	to         server
	internal   bool
	request    kmsg.Request
	frame      []byte
	conn       *connection
	generation int // the connection's generation when the request was sent
	done       func(kmsg.Response, error)
	over       bool
}

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("sim"))

// call sends a request, and calls done with the response or a timeout error. done doesn't belong to any process, so
// it runs even if the caller has been killed.
func (n *network) call(k stream, to server, internal bool, request kmsg.Request, timeout time.Duration, done func(kmsg.Response, error)) {
	n.c.stats.Requests++
	conn := n.on(k)
	x := &exchange{n: n, stream: k, to: to, internal: internal, request: request, conn: conn, generation: conn.generation, done: done,
		frame: formatter.AppendRequest(make([]byte, 0, 512), request, 7)[4:]}
	n.c.s.After(timeout, x.lost)
	delay, ok := n.reaches(k.from, k.to)
	if !ok {
		x.broken()
		return
	}
	n.c.s.After(n.inOrder(&conn.requests, delay), x.arrive)
	if !internal && n.c.s.Chance(n.repeat) && repeatable(request) {
		x.repeat()
	}
}

func (x *exchange) finish(r kmsg.Response, err error) {
	if !x.over {
		x.over = true
		x.done(r, err)
	}
}

func (x *exchange) lost() { x.finish(nil, ErrUnreachable) }

// broken breaks the connection: after a lost message it delivers nothing more.
func (x *exchange) broken() {
	if x.conn.generation == x.generation {
		x.conn.generation++
		x.to.ended(x.stream)
	}
	x.n.c.s.After(x.n.c.s.Between(0, 50*time.Millisecond), x.lost)
}

// arrive passes the request to the server.
func (x *exchange) arrive() {
	l := x.to.alive()
	if l == nil || x.conn.generation != x.generation {
		x.broken()
		return
	}
	l.do(func() { x.to.serve(x.stream.from, x.frame, x.internal, x.answer) })
}

// answer sends the response back.
func (x *exchange) answer(data []byte) {
	delay, ok := x.n.reaches(x.stream.to, x.stream.from)
	if !ok || x.conn.generation != x.generation {
		x.broken()
		return
	}
	x.n.c.s.After(x.n.inOrder(&x.conn.answers, delay), func() {
		if x.over {
			return
		}
		response, err := decodeResponse(x.request, data)
		if err != nil {
			x.n.c.Fail("I10: answer to %s: %v", kmsg.NameForKey(x.request.Key()), err)
		}
		x.finish(response, err)
	})
}

// repeat sends the request a second time, like a client that has given up too early.
func (x *exchange) repeat() {
	x.n.c.stats.RepeatedRequests++
	copied := append([]byte(nil), x.frame...)
	x.n.c.s.After(x.n.c.s.Between(0, 20*time.Millisecond), func() {
		if l := x.to.alive(); l != nil && !x.n.cut[[2]address{x.stream.from, x.stream.to}] {
			l.do(func() { x.to.serve(x.stream.from, copied, x.internal, func([]byte) {}) })
		}
	})
}

// repeatable reports whether a client may send a request twice.
func repeatable(request kmsg.Request) bool {
	r, ok := request.(*kmsg.ProduceRequest)
	return ok && r.TransactionID == nil
}

// wait sends a request, and blocks the current task until the response arrives or the timeout expires.
func (n *network) wait(k stream, to server, internal bool, request kmsg.Request, timeout time.Duration) (response kmsg.Response, err error) {
	n.c.s.Park(func(wake func()) {
		n.call(k, to, internal, request, timeout, func(r kmsg.Response, e error) {
			response, err = r, e
			wake()
		})
	})
	return response, err
}

// encodeResponse returns the bytes that the server writes to the connection.
func encodeResponse(request *wire.Request, r *wire.Response) ([]byte, error) {
	size := 512
	for i := range r.Chunks {
		size += r.Chunks[i].Len()
	}
	data, err := wire.AppendResponse(make([]byte, 0, size), request, r)
	if err != nil {
		return nil, err
	}
	for i := range r.Chunks {
		chunk := &r.Chunks[i]
		if chunk.File == nil {
			data = append(data, chunk.Bytes...)
			continue
		}
		at := len(data)
		data = append(data, make([]byte, chunk.Size)...)
		if _, err := chunk.File.ReadAt(data[at:], chunk.Position); err != nil {
			chunk.File.Unreadable()
			return nil, err
		}
	}
	return data, nil
}

func decodeResponse(request kmsg.Request, data []byte) (kmsg.Response, error) {
	head := 8
	if request.IsFlexible() && request.Key() != wire.APIVersionsKey {
		head++
	}
	if len(data) < head || int(binary.BigEndian.Uint32(data)) != len(data)-4 {
		return nil, fmt.Errorf("a frame of %d bytes has the size field %d", len(data), binary.BigEndian.Uint32(data))
	}
	response := request.ResponseKind()
	return response, response.ReadFrom(data[head:])
}
