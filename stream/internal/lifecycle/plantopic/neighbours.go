package plantopic

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// ErrSharedTopic means that two apps would use the same internal topic.
var ErrSharedTopic = errors.New("rename the operator, or choose another id for the app")

// Other is what its plan topic says about an app that a command isn't working for. That app's users could have written anything there.
type Other struct {
	ID string
	// Record is empty if the topic is only named like a plan topic.
	Record transition.Record
	// Manifest is nil if the app has never run or has just been reset.
	Manifest *manifest.Manifest
	// Unreadable is set if the client lacks a permission, or if this release can't read the plan.
	Unreadable error
}

// ReadOther reads another app's plan topic, regardless of the client's scope. The ID must therefore come from [plan.Apps], and not
// from stored data. One app's plan must not make commands for other apps fail, so an unreadable plan is no error.
func ReadOther(ctx context.Context, c *client.Client, id string) (other Other, err error) {
	other.ID = id
	other.Record, err = NewLog(c, id).Read(client.WithScope(ctx, nil))
	if err == nil {
		other.Manifest, err = ManifestOf(other.Record)
	}
	if errors.Is(err, manifest.ErrUnreadable) || errors.Is(err, client.ErrNotAuthorized) {
		other.Unreadable = err
	} else if err != nil {
		return other, fmt.Errorf("read the plan of app %q: %w", id, err)
	}
	return other, nil
}

// Exists reports whether there may be such an app. It is false for "meal" if the topic "meal-plan" holds other records.
func (o Other) Exists() bool {
	return o.Unreadable != nil || o.Manifest != nil || o.Record.Generation > 0
}

// CreatedTopics returns [manifest.Manifest.CreatedTopics], or nil without a manifest.
func (o Other) CreatedTopics() []string {
	if o.Manifest == nil {
		return nil
	}
	return o.Manifest.CreatedTopics()
}

// CheckNeighbours returns an [ErrSharedTopic] if Leat would create a topic for the app of m that it has created for another app. For
// example, the store "eu-totals" of the app "shop" and the store "totals" of the app "shop-eu" have the same changelog, so each app
// would restore the rows of the other.
//
// It sees only the apps whose plans the client may read.
func CheckNeighbours(ctx context.Context, c *client.Client, m *manifest.Manifest) error {
	// List the topics that the client may see. Requests for guessed names would be denied and would fill the audit log.
	names, err := c.TopicNames(ctx)
	if err != nil {
		return fmt.Errorf("look for other apps with the same topics: %w", err)
	}
	for _, id := range plan.Neighbours(m.App, names) {
		// Both apps may list other topics, as when one of them takes over an entity.
		contested := slices.DeleteFunc(m.CreatedTopics(), func(topic string) bool {
			return !plan.IsCreatedName(m.App, topic) || !plan.IsCreatedName(id, topic)
		})
		if len(contested) == 0 {
			continue
		}
		other, err := ReadOther(ctx, c, id)
		if err != nil {
			return fmt.Errorf("check for shared topics: %w", err)
		}
		for _, topic := range other.CreatedTopics() {
			if slices.Contains(contested, topic) {
				return fmt.Errorf("the apps %q and %q would both use topic %q: %w", m.App, id, topic, ErrSharedTopic)
			}
		}
	}
	return nil
}
