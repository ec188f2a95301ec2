package server

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/leatlog/leat/internal/kafka/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// pipes is a listener whose connections stay in the process.
type pipes struct {
	accept chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newPipes() *pipes { return &pipes{accept: make(chan net.Conn), closed: make(chan struct{})} }

func (l *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-l.accept:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipes) Close() error { l.once.Do(func() { close(l.closed) }); return nil }

func (l *pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipes"} }

func (l *pipes) dial() net.Conn {
	client, server := net.Pipe()
	l.accept <- server
	return client
}

// served is a server under test.
type served struct {
	*Server
	t    *testing.T
	ln   net.Listener
	done chan error
}

// table serves a few APIs of which the tests make requests.
func table(t testing.TB) *wire.Table {
	t.Helper()
	tab, err := wire.NewTable([]wire.API{{Key: 0, Min: 3, Max: 13}, {Key: 1, Min: 4, Max: 18}, {Key: 3, Max: 13}, {Key: 18, Max: 4}})
	if err != nil {
		t.Fatal(err)
	}
	return tab
}

func start(t *testing.T, ln net.Listener, cfg Config) *served {
	t.Helper()
	cfg.Table = table(t)
	s := &served{Server: New(cfg), t: t, ln: ln, done: make(chan error, 1)}
	s.frames.poison = true
	go func() { s.done <- s.Serve(ln, "PLAINTEXT") }()
	return s
}

func (s *served) stop() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		s.t.Errorf("shutdown: %v", err)
	}
	if err := <-s.done; !errors.Is(err, ErrClosed) {
		s.t.Errorf("Serve returned %v", err)
	}
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return ln
}

// client speaks to a server.
type client struct {
	net.Conn
	t *testing.T
}

func dial(t *testing.T, ln net.Listener) *client {
	t.Helper()
	if l, ok := ln.(*pipes); ok {
		return &client{l.dial(), t}
	}
	c, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return &client{c, t}
}

// frameOf returns a whole request.
func frameOf(request kmsg.Request, version int16, id int32) []byte {
	request.SetVersion(version)
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, request, id)
}

func metadataFrame(id int32) []byte { return frameOf(kmsg.NewPtrMetadataRequest(), 1, id) }

// produceFrame is a Produce request with one partition's records.
func produceFrame(id int32, acks int16, records []byte) []byte {
	request := kmsg.NewPtrProduceRequest()
	request.Acks = acks
	topic := kmsg.NewProduceRequestTopic()
	partition := kmsg.NewProduceRequestTopicPartition()
	partition.Records = records
	topic.Partitions = append(topic.Partitions, partition)
	request.Topics = append(request.Topics, topic)
	return frameOf(request, 9, id)
}

// receive reads a response and returns its correlation id and the rest.
func (c *client) receive() (int32, []byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return 0, nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(head[:]))
	if _, err := io.ReadFull(c, body); err != nil {
		return 0, nil, err
	}
	return int32(binary.BigEndian.Uint32(body)), body[4:], nil
}

func (c *client) expect(id int32) []byte {
	c.t.Helper()
	got, body, err := c.receive()
	if err != nil || got != id {
		c.t.Fatalf("got the answer to %d, %v; want that to %d", got, err, id)
	}
	return body
}

func (c *client) expectClosed() {
	c.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(10 * time.Second))
	if id, _, err := c.receive(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("the connection is open: answer to %d, %v", id, err)
	}
}

func answer(r *wire.Request, respond wire.Responder) {
	respond(wire.Response{Body: r.Body.ResponseKind()})
}

func answerAll(_ context.Context, r *wire.Request, respond wire.Responder) { answer(r, respond) }

// parked keeps requests until the test answers them.
type parked struct {
	mu    sync.Mutex
	queue []func(wire.Response)
	all   []*wire.Request
	more  chan struct{}
}

func newParked() *parked { return &parked{more: make(chan struct{}, 1000)} }

func (p *parked) handle(_ context.Context, r *wire.Request, respond wire.Responder) {
	p.mu.Lock()
	p.queue = append(p.queue, respond)
	p.all = append(p.all, r)
	p.mu.Unlock()
	p.more <- struct{}{}
}

func (p *parked) wait(n int) {
	for range n {
		<-p.more
	}
}

// onBoth runs a test over TCP and over pipes.
func onBoth(t *testing.T, run func(t *testing.T, ln net.Listener)) {
	t.Run("tcp", func(t *testing.T) { run(t, listen(t)) })
	t.Run("pipe", func(t *testing.T) { run(t, newPipes()) })
}

// syncBuffer is a buffer that goroutines share.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// heap returns the bytes in use.
func heap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
