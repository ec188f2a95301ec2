package rebuild

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
)

// A rebuild that can't tolerate skew asks the serving program to finish its backlog before it stops. That program's last
// process answers if it has succeeded. Both use the same key in the rebuild's plan topic, and the last value counts.
const (
	catchUpRequested = "requested"
	catchUpConfirmed = "confirmed"
)

func catchUpKey(rebuildApp string) string { return rebuildApp + "/catch-up" }

// RequestCatchUp asks the serving program to finish its backlog before it stops, if the rebuild needs that.
func (f *Follower) RequestCatchUp(ctx context.Context) error {
	if !f.rebuild.AwaitsStop() {
		return nil
	}
	return plantopic.Write(ctx, f.cfg.Client, f.app, catchUpKey(f.app), []byte(catchUpRequested), time.Now())
}

// ConfirmCatchUp tells a rebuild that the serving program has finished its backlog, and is about to stop.
func ConfirmCatchUp(ctx context.Context, c *client.Client, rebuildApp string) error {
	return plantopic.Write(ctx, c, rebuildApp, catchUpKey(rebuildApp), []byte(catchUpConfirmed), time.Now())
}

// AwaitsCatchUp reports whether a running rebuild's [Follower.RequestCatchUp] is still unanswered.
func AwaitsCatchUp(ctx context.Context, c *client.Client, rebuildApp string) (bool, error) {
	values, _, err := plantopic.Values(ctx, c, rebuildApp, catchUpKey(rebuildApp), 0)
	return len(values) > 0 && string(values[len(values)-1]) == catchUpRequested, err
}
