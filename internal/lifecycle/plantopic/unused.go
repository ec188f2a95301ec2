package plantopic

import (
	"context"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
)

// UnusedTopics returns a manifest's unused topics that still exist. The manifest may be nil.
func UnusedTopics(ctx context.Context, c *client.Client, m *deploy.Manifest) ([]string, error) {
	if m == nil {
		return nil, nil
	}
	names := m.UnusedTopics()
	if len(names) == 0 {
		return nil, nil
	}
	existing, err := c.Topics(ctx, names...)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(names, func(name string) bool { return existing[name] == nil }), nil
}
