package eventsource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/process/tail"
)

// A hub tails a topic and fans its new records out to subscribers. It starts reading at the first subscription. After
// an error, the next subscription restarts it. It is safe for concurrent use.
type hub[T any] struct {
	conn  *connection
	topic string
	// take is called with each batch of records, and should pass the relevant values to publish.
	take   func([]plan.Record)
	buffer int
	// stopsIdle makes the hub stop reading when its last subscription is canceled.
	stopsIdle bool
	// choose, if set, selects the partitions to read.
	choose func(context.Context) ([]int32, error)

	mu          sync.Mutex
	run         *hubRun // nil while not reading
	subscribers map[string][]*subscription[T]
}

// hubRun is the state of a hub's reader goroutine. Each restart creates a new hubRun.
type hubRun struct {
	opened chan struct{} // closed once the start offsets are known
	ctx    context.Context
	stop   context.CancelCauseFunc
	// partitions are the partitions to read, or nil for all. The field is set before opened is closed.
	partitions []int32
}

type subscription[T any] struct {
	hub    *hub[T]
	run    *hubRun
	name   string
	values chan T
}

func newHub[T any](c *connection, topic string, buffer int, take func([]plan.Record)) *hub[T] {
	return &hub[T]{conn: c, topic: topic, take: take, buffer: buffer, subscribers: map[string][]*subscription[T]{}}
}

// subscribe subscribes to the values published under name. The subscription covers every record committed after
// subscribe returns.
func (h *hub[T]) subscribe(ctx context.Context, name string) (*subscription[T], error) {
	h.mu.Lock()
	if h.conn.ctx.Err() != nil {
		h.mu.Unlock()
		return nil, errClosed
	}
	if h.run == nil || h.run.ctx.Err() != nil {
		run := &hubRun{opened: make(chan struct{})}
		run.ctx, run.stop = context.WithCancelCause(h.conn.ctx)
		h.run = run
		h.conn.running.Go(func() { run.stop(h.read(run)) })
	}
	s := &subscription[T]{hub: h, run: h.run, name: name, values: make(chan T, h.buffer)}
	h.subscribers[name] = append(h.subscribers[name], s)
	h.mu.Unlock()

	select {
	case <-s.run.opened:
		return s, nil
	case <-s.run.ctx.Done():
		s.cancel()
		return nil, context.Cause(s.run.ctx)
	case <-ctx.Done():
		s.cancel()
		return nil, fmt.Errorf("connect to the cluster: %w", ctx.Err())
	}
}

// close synchronizes with any subscribe call that started before the connection was canceled. Once close returns, the
// hub will start no more goroutines.
func (h *hub[T]) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.run = nil
}

// read reads the topic until an error. Unreadable records are errors too, because a subscriber may be waiting for them.
func (h *hub[T]) read(run *hubRun) error {
	t, err := h.open(run)
	if errors.Is(err, client.ErrUnknownTopic) {
		return fmt.Errorf("topic %q: %w: start the app that runs the entity, or check its problems if it is running", h.topic, err)
	}
	if err == nil {
		defer t.Close()
		close(run.opened)
		err = t.Follow(run.ctx, func(_ int32, records []plan.Record, err error) error {
			h.take(records)
			return err
		})
	}
	return fmt.Errorf("read topic %q: %w", h.topic, err)
}

// topicPoll is how often a hub looks for a topic that its app has yet to create.
const topicPoll = 250 * time.Millisecond

// open starts tailing the topic. If the topic doesn't exist but the local app may be about to create it, open waits.
// During a deploy, a new process can receive requests for a new entity before it has taken over from the previous
// version and created the entity's topics.
func (h *hub[T]) open(run *hubRun) (_ *tail.Tail, err error) {
	ctx := run.ctx
	if h.choose != nil {
		run.partitions, err = h.choose(ctx)
		if err != nil {
			return nil, err
		}
	}
	for {
		mayCreate := h.conn.app != nil && h.conn.app.State() == stream.Rebalancing
		t, err := tail.Open(ctx, h.conn.kafka, h.topic, tail.Options{At: client.LatestOffset, Only: run.partitions})
		if !mayCreate || !errors.Is(err, client.ErrUnknownTopic) || !pause.For(ctx, topicPoll) {
			return t, err
		}
	}
}

// has reports whether a name has subscribers.
func (h *hub[T]) has(name []byte) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.subscribers[string(name)]) > 0
}

// publish passes a value to the subscribers of a name. It never waits: a subscriber whose buffer is full loses its oldest value.
func (h *hub[T]) publish(name string, value T) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.subscribers[name] {
		if len(s.values) == cap(s.values) {
			select {
			case <-s.values:
			default:
			}
		}
		s.values <- value
	}
}

// next waits for the next value. It returns errReplyLost if streamEnded, which can be nil, is closed first.
func (s *subscription[T]) next(ctx context.Context, streamEnded <-chan struct{}) (value T, err error) {
	select {
	case value = <-s.values:
		return value, nil
	case <-streamEnded:
		if len(s.values) > 0 {
			return s.next(ctx, nil)
		}
		return value, errReplyLost
	case <-s.run.ctx.Done():
		return value, context.Cause(s.run.ctx)
	case <-ctx.Done():
		return value, ctx.Err()
	}
}

func (s *subscription[T]) cancel() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	h.subscribers[s.name] = slices.DeleteFunc(h.subscribers[s.name], func(other *subscription[T]) bool { return other == s })
	if len(h.subscribers[s.name]) == 0 {
		delete(h.subscribers, s.name)
	}
	if h.stopsIdle && len(h.subscribers) == 0 && h.run != nil {
		h.run.stop(context.Canceled)
	}
}
