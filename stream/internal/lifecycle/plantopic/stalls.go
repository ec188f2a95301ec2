package plantopic

import (
	"context"
	"encoding/json"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// A process rewrites its stalls every StallInterval. They expire after stallLife, so a killed process's stalls
// disappear.
const (
	StallInterval = 15 * time.Second
	stallLife     = 4 * StallInterval
)

// Stall is what keeps a process from joining its group. Tools can't find such a process and ask for its problems, so it
// writes them to the plan topic instead.
type Stall struct {
	// Topic is the topic of a global table with an unreadable batch.
	Topic  string `json:"topic"`
	Detail string `json:"detail"`
}

func stallsKey(app string) string { return app + "/stalls" }

// WriteStalls replaces the stalls of an app. The plan topic must exist.
func WriteStalls(ctx context.Context, c *client.Client, app string, stalls []Stall, now time.Time) (err error) {
	var value []byte
	if len(stalls) > 0 {
		if value, err = json.Marshal(stalls); err != nil {
			return err
		}
	}
	return Write(ctx, c, app, stallsKey(app), value, now)
}

// ReadStalls returns the stalls that a process of an app has reported recently.
func ReadStalls(ctx context.Context, c *client.Client, app string, now time.Time) (stalls []Stall, err error) {
	last, err := LastNote(ctx, c, app, stallsKey(app))
	if err != nil || now.Sub(last.Time) > stallLife || json.Unmarshal([]byte(last.Value), &stalls) != nil {
		return nil, err
	}
	return stalls, nil
}
