package eventsource

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// lossInterval is how long a call waits for its reply before it checks whether the events topic is lost, and the time
// between further checks. A client's waiting calls share their checks.
const lossInterval = time.Second

// untilLost returns a context that ends when the entity's events topic turns out to be lost, with the loss as its
// cause. The app answers nothing in that case, so the caller would otherwise only see a timeout.
func (c *connection) untilLost(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	overdue := time.AfterFunc(lossInterval, func() {
		for c.err == nil && ctx.Err() == nil && !c.lossChecks.Closed() {
			_, err := c.lossChecks.Fresh(ctx)
			if errors.Is(err, catalog.ErrLost) {
				cancel(err)
			} else if errors.Is(err, client.ErrNotAuthorized) { // a client needs no access to the catalog
				return
			}
		}
	})
	return ctx, func() {
		overdue.Stop()
		cancel(nil)
	}
}

// checkLoss returns the loss of the entity's events, or of any other topic that has halted the client's app.
func (c *connection) checkLoss(ctx context.Context, appID string) error {
	if c.app != nil && c.app.Ready() == nil {
		for _, p := range c.app.Health().Problems {
			if p.Kind == status.LostTopic && !p.Ending {
				return fmt.Errorf("%w: %s", catalog.ErrLost, p.Detail)
			}
		}
	}
	return catalog.CheckEvents(ctx, c.kafka, c.def.name, appID)
}
