package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// lane sends requests to a node. It connects when it needs to.
type lane struct {
	client *Client
	node   int32
	name   string

	connecting sync.Mutex // held while a goroutine connects
	pause      redial     // guarded by connecting

	open atomic.Pointer[session]
}

// session is one connection of a lane.
type session struct {
	conn      net.Conn
	apis      map[int16]API
	formatter *kmsg.RequestFormatter

	write sync.Mutex // keeps s.waiting in the same order as the requests on the wire

	mu      sync.Mutex
	last    int32
	waiting []*call // in the order of their requests
	err     error   // why the session ended
}

// call is an in-flight request.
type call struct {
	id       int32
	response kmsg.Response
	done     chan struct{}
	err      error
}

func (l *lane) request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	s, err := l.session(ctx)
	if err != nil {
		return nil, err
	}
	k, err := s.send(request)
	if err != nil {
		if !errors.Is(err, ErrUnsupported) {
			l.drop(err)
		}
		return nil, fmt.Errorf("node %d: %w", l.node, err)
	}
	select {
	case <-k.done:
		if k.err != nil {
			return nil, fmt.Errorf("node %d: %w", l.node, k.err)
		}
		return k.response, nil
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			// The timeout may mean that the connection is broken. Drop it, so that the next request reconnects.
			l.dropSession(s, fmt.Errorf("%w: timeout", ErrUnreachable))
		}
		return nil, ctx.Err()
	}
}

// session returns the open session, or connects.
func (l *lane) session(ctx context.Context) (*session, error) {
	if s := l.open.Load(); s != nil {
		return s, nil
	}
	l.connecting.Lock()
	defer l.connecting.Unlock()
	if s := l.open.Load(); s != nil {
		return s, nil
	}
	if !l.pause.wait(ctx) {
		return nil, ctx.Err()
	}
	conn, theirs, err := l.client.connect(ctx, l.node, l.name)
	if err == nil && len(theirs.APIs) == 0 {
		// The node doesn't serve any APIs yet. The list is fixed for the life of a connection, so reconnect later.
		conn.Close()
		err = fmt.Errorf("%w: node %d is starting", ErrUnreachable, l.node)
	}
	if err != nil {
		l.pause.failed()
		return nil, err
	}
	l.pause = redial{}
	s := &session{conn: conn, apis: map[int16]API{},
		formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(fmt.Sprint("node ", l.client.cfg.Self.Node)))}
	for _, a := range theirs.APIs {
		s.apis[a.Key] = a
	}
	c := l.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		conn.Close()
		return nil, ErrClosed
	}
	l.open.Store(s)
	c.tasks.Go(func() { l.dropSession(s, s.read()) })
	return s, nil
}

// drop closes the open session.
func (l *lane) drop(err error) {
	if s := l.open.Load(); s != nil {
		l.dropSession(s, err)
	}
}

func (l *lane) dropSession(s *session, err error) {
	l.open.CompareAndSwap(s, nil)
	s.end(err)
}

// send writes a request and returns the call that waits for the response.
func (s *session) send(request kmsg.Request) (*call, error) {
	api, ok := s.apis[request.Key()]
	version := min(api.Max, request.MaxVersion())
	if !ok || version < api.Min {
		return nil, fmt.Errorf("%w: %s", ErrUnsupported, kmsg.NameForKey(request.Key()))
	}
	request.SetVersion(version)
	s.write.Lock()
	defer s.write.Unlock()
	s.mu.Lock()
	if s.err != nil {
		s.mu.Unlock()
		return nil, s.err
	}
	s.last++
	k := &call{id: s.last, response: request.ResponseKind(), done: make(chan struct{})}
	s.waiting = append(s.waiting, k)
	s.mu.Unlock()
	if _, err := s.conn.Write(s.formatter.AppendRequest(nil, request, k.id)); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return k, nil
}

// read passes responses to their calls until the connection ends.
func (s *session) read() error {
	for {
		if err := s.readOne(); err != nil {
			return fmt.Errorf("%w: %w", ErrUnreachable, err)
		}
	}
}

func (s *session) readOne() error {
	var header [8]byte
	if _, err := io.ReadFull(s.conn, header[:]); err != nil {
		return err
	}
	size := int(int32(binary.BigEndian.Uint32(header[:])))
	id := int32(binary.BigEndian.Uint32(header[4:]))
	if size < 4 || size > maxResponseBytes {
		return fmt.Errorf("invalid size of a response: %d", size)
	}
	body, err := readGrowing(s.conn, size-4)
	if err != nil {
		return err
	}
	s.mu.Lock()
	if len(s.waiting) == 0 || s.waiting[0].id != id {
		s.mu.Unlock()
		return fmt.Errorf("unexpected response to request %d", id)
	}
	k := s.waiting[0]
	s.waiting = s.waiting[1:]
	s.mu.Unlock()
	k.err = decodeResponse(k.response, body)
	close(k.done)
	return k.err
}

// decodeResponse decodes the part of a response that follows the correlation ID.
func decodeResponse(r kmsg.Response, body []byte) error {
	if r.IsFlexible() && r.Key() != int16(kmsg.ApiVersions) {
		// Skip the header's tagged fields, which must be empty.
		if len(body) == 0 || body[0] != 0 {
			return errors.New("unexpected tags in the header of a response")
		}
		body = body[1:]
	}
	if err := r.ReadFrom(body); err != nil {
		return fmt.Errorf("invalid response: %w", err)
	}
	return nil
}

// end closes the session. Waiting calls fail.
func (s *session) end(err error) {
	s.mu.Lock()
	if s.err == nil {
		s.err = err
	}
	waiting := s.waiting
	s.waiting = nil
	s.mu.Unlock()
	s.conn.Close()
	for _, k := range waiting {
		k.err = err
		close(k.done)
	}
}

// firstRead is the most that readGrowing allocates before any data has arrived.
const firstRead = 64 << 10

// readGrowing reads n bytes. It grows its buffer as data arrives, rather than trusting n up front.
func readGrowing(r io.Reader, n int) ([]byte, error) {
	data := []byte{}
	for len(data) < n {
		grown := make([]byte, min(n, max(firstRead, 2*len(data))))
		copy(grown, data)
		if _, err := io.ReadFull(r, grown[len(data):]); err != nil {
			return nil, err
		}
		data = grown
	}
	return data, nil
}
