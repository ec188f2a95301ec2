package positions

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/process/wiring"
)

// consumedTimeout limits one attempt to mark inputs as consumed, so that an unreachable cluster doesn't delay a stop for long.
const consumedTimeout = 5 * time.Second

// Consumed collects the inputs for which this process has committed offsets. It is safe for concurrent use.
type Consumed struct {
	cfg     wiring.Base
	changed chan struct{}

	mu  sync.Mutex
	ids map[string][16]byte // by topic name
}

// NewConsumed returns a Consumed that knows no input yet.
func NewConsumed(cfg wiring.Base) *Consumed {
	return &Consumed{cfg: cfg, changed: make(chan struct{}, 1), ids: map[string][16]byte{}}
}

// Committed records a commit by one of this process's tasks, and queues the input for [Consumed.Run].
func (c *Consumed) Committed(p client.Partition, commit checkpoint.Commit) {
	if commit.Offset > 0 && !c.cfg.Topics.Internal(p.Topic) {
		c.add(p.Topic, commit.Checkpoint.TopicID)
	}
}

func (c *Consumed) add(topic string, id [16]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if previous, known := c.ids[topic]; known && previous == id {
		return
	}
	c.ids[topic] = id
	wake.Up(c.changed)
}

func (c *Consumed) all() map[string][16]byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.ids)
}

// Run records in the plan topic which inputs the app has read, so that a later start can detect expired
// offsets. It marks each input after this process's first commit there, until ctx ends. Cancel ctx only after the
// workers have stopped, because their final commit may also be their first.
func (c *Consumed) Run(ctx context.Context) {
	marked := map[string][16]byte{}
	for ctx.Err() == nil {
		if c.markNewlyConsumed(ctx, marked) != nil {
			pause.For(ctx, consumedTimeout)
			continue
		}
		wake.Await(ctx, c.changed)
	}
	if err := c.markNewlyConsumed(context.WithoutCancel(ctx), marked); err != nil {
		c.cfg.Monitor.Log.Warn().Err(err).
			Msg("writing to the plan topic failed, so the next start may not notice if the app's offsets have expired")
	}
}

// markNewlyConsumed marks the inputs that are missing from marked, and adds them to it.
func (c *Consumed) markNewlyConsumed(ctx context.Context, marked map[string][16]byte) error {
	ctx, cancel := context.WithTimeout(ctx, consumedTimeout)
	defer cancel()
	for topic, id := range c.all() {
		if previous, known := marked[topic]; known && previous == id {
			continue
		}
		if err := plantopic.MarkConsumed(ctx, c.cfg.Client, c.cfg.App, topic, id, c.cfg.Now()); err != nil {
			return err
		}
		marked[topic] = id
	}
	return nil
}
