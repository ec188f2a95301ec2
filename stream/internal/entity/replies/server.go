// Package replies carries an entity's replies from the process that has committed them straight to the client that waits.
//
// A [Client] keeps one HTTP response open at the query port of each owner that it uses. The [Server] there gives that
// stream a random ID, and the client puts the ID into its commands. Nothing else travels from the client to the server, so
// the query port can't be used to send a command.
//
// A stream either delivers every reply that a worker has taken for it, or ends. After the end, the client asks through
// the topics for the replies that it still lacks. See docs/contributing/decisions/direct-replies.md.
package replies

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

// Path is where the query port serves the streams.
const Path = "/replies"

const (
	// heartbeatInterval is the time between two empty frames. Both sides give up a stream that is stuck for stallTimeout.
	heartbeatInterval, stallTimeout = 2 * time.Second, 10 * time.Second
	// idleTimeout is the time without replies after which a stream ends.
	idleTimeout = 5 * time.Minute
	// maxQueuedBytes limits the replies that wait for a slow client.
	maxQueuedBytes = 16 << 20
)

// frame is one line of a stream. The first frame has the ID, and heartbeats are empty.
type frame struct {
	ID    string        `json:"id,omitempty"`
	Reply *worker.Reply `json:"reply,omitempty"`
}

// Server has a process's streams. It implements [worker.Listeners], and is safe for concurrent use.
type Server struct {
	port   worker.Port
	ctx    context.Context // ends with Close
	cancel context.CancelFunc

	mu        sync.RWMutex
	listeners map[string]*listener
}

// NewServer returns a server that clients reach at a port.
func NewServer(port worker.Port) *Server {
	s := &Server{port: port, listeners: map[string]*listener{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close ends all streams once they have written their queued replies.
func (s *Server) Close() { s.cancel() }

// Port implements [worker.Listeners].
func (s *Server) Port() worker.Port { return s.port }

// Find implements [worker.Listeners].
func (s *Server) Find(id string) (worker.Listener, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	l, found := s.listeners[id]
	return l, found
}

// ServeHTTP serves one stream.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cut := context.WithCancel(s.ctx)
	defer cut()
	id := rand.Text()
	l := &listener{cut: cut, ready: make(chan struct{}, 1)}
	s.mu.Lock()
	s.listeners[id] = l
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.listeners, id)
	}()

	heartbeat := time.NewTicker(heartbeatInterval)
	defer heartbeat.Stop()
	idle := time.AfterFunc(idleTimeout, cut)
	defer idle.Stop()
	w.Header().Set("Content-Type", "application/jsonl")
	for err := write(w, frame{ID: id}); err == nil; {
		select {
		case <-l.ready:
			idle.Reset(idleTimeout)
			err = write(w, l.take()...)
		case <-heartbeat.C:
			err = write(w, frame{})
		case <-ctx.Done():
			_ = write(w, l.take()...) // if this fails, the client asks for the replies again
			return
		case <-r.Context().Done():
			return
		}
	}
}

func write(w http.ResponseWriter, frames ...frame) error {
	response := http.NewResponseController(w)
	if err := response.SetWriteDeadline(time.Now().Add(stallTimeout)); err != nil {
		return err
	}
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	for _, f := range frames {
		if err := encoder.Encode(f); err != nil {
			return err
		}
	}
	return response.Flush()
}

// listener is the queue between the workers and one stream.
type listener struct {
	cut   context.CancelFunc
	ready chan struct{}

	mu     sync.Mutex
	queued []frame
	bytes  int
}

// Cut implements [worker.Listener].
func (l *listener) Cut() { l.cut() }

// Send implements [worker.Listener].
func (l *listener) Send(r worker.Reply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes >= maxQueuedBytes {
		l.cut()
		return
	}
	l.queued = append(l.queued, frame{Reply: &r})
	l.bytes += len(r.Call) + len(r.Value)
	wake.Up(l.ready)
}

func (l *listener) take() []frame {
	l.mu.Lock()
	defer l.mu.Unlock()
	frames := l.queued
	l.queued = nil
	l.bytes = 0
	return frames
}
