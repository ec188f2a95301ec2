package topics

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/pause"
)

// consumedTimeout limits one attempt to mark inputs as consumed, so that an unreachable cluster doesn't delay a stop for long.
const consumedTimeout = 5 * time.Second

// consumed collects the inputs for which this process has committed offsets. It is safe for concurrent use.
type consumed struct {
	changed chan struct{}

	mu  sync.Mutex
	ids map[string][16]byte // by topic name
}

func newConsumed() *consumed {
	return &consumed{changed: make(chan struct{}, 1), ids: map[string][16]byte{}}
}

func (c *consumed) add(topic string, id [16]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if previous, known := c.ids[topic]; known && previous == id {
		return
	}
	c.ids[topic] = id
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *consumed) all() map[string][16]byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.ids)
}

// MarkConsumed records in the plan topic which inputs the app has read, so that a later start can detect expired
// offsets. It marks each input after this process's first commit there, until ctx ends. Cancel ctx only after the
// workers have stopped, because their final commit may also be their first.
func (m *Manager) MarkConsumed(ctx context.Context) {
	marked := map[string][16]byte{}
	for ctx.Err() == nil {
		if m.markNewlyConsumed(ctx, marked) != nil {
			pause.For(ctx, consumedTimeout)
			continue
		}
		select {
		case <-m.consumed.changed:
		case <-ctx.Done():
		}
	}
	if err := m.markNewlyConsumed(context.WithoutCancel(ctx), marked); err != nil {
		m.log.Warn().Err(err).Msg("writing to the plan topic failed, so the next start may not notice if the app's offsets have expired")
	}
}

// markNewlyConsumed marks the inputs that are missing from marked, and adds them to it.
func (m *Manager) markNewlyConsumed(ctx context.Context, marked map[string][16]byte) error {
	ctx, cancel := context.WithTimeout(ctx, consumedTimeout)
	defer cancel()
	for topic, id := range m.consumed.all() {
		if previous, known := marked[topic]; known && previous == id {
			continue
		}
		if err := plantopic.MarkConsumed(ctx, m.client, m.app, topic, id, m.cfg.Now()); err != nil {
			return err
		}
		marked[topic] = id
	}
	return nil
}
