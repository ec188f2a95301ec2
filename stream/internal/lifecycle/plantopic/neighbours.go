package plantopic

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// ErrSharedTopic means that two apps would use the same internal topic.
var ErrSharedTopic = errors.New("rename the operator, or choose another id for the app")

// CheckNeighbours returns an [ErrSharedTopic] if another app has an internal topic of the same name as the app of m. For example, the
// store "eu-totals" of the app "shop" and the store "totals" of the app "shop-eu" have the same changelog, so each app would restore the
// rows of the other.
//
// It sees only the apps whose plans the client may read.
func CheckNeighbours(ctx context.Context, c *client.Client, m *deploy.Manifest) error {
	mine := slices.Concat(m.OwnTopics(), m.RedriveTopics())
	if len(mine) == 0 {
		return nil
	}
	ctx = client.WithScope(ctx, nil) // no stored data chooses these plans
	// List the topics that the client may see. Requests for guessed names would be denied and would fill the audit log.
	names, err := c.TopicNames(ctx)
	if err != nil {
		return fmt.Errorf("look for other apps with the same topics: %w", err)
	}
	for _, app := range plan.Neighbours(m.App, names) {
		if !slices.ContainsFunc(mine, func(topic string) bool { return plan.Owns(app, topic) }) {
			continue
		}
		other, err := ReadVisibleManifest(ctx, c, app)
		if err != nil {
			return fmt.Errorf("check for topics shared with app %q: %w", app, err)
		}
		if other == nil {
			continue
		}
		for _, topic := range slices.Concat(other.OwnTopics(), other.RedriveTopics()) {
			if slices.Contains(mine, topic) {
				return fmt.Errorf("the apps %q and %q would both use topic %q: %w", m.App, app, topic, ErrSharedTopic)
			}
		}
	}
	return nil
}
