package catalog

import (
	"context"
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
)

// StoreIDs holds the IDs of the topics in which an entity remembers its commands and its pending work.
type StoreIDs struct {
	Outcomes string `json:"outcomes"`
	Decided  string `json:"decided"`
	Pending  string `json:"pending"`
}

func currentStores(ctx context.Context, c *client.Client, entity string) (StoreIDs, error) {
	topics, err := c.NeededTopics(ctx, entity+"-outcomes", entity+"-decided", entity+"-pending")
	idOf := func(suffix string) string {
		if t := topics[entity+suffix]; t != nil {
			return plantopic.TopicID(t.ID)
		}
		return ""
	}
	return StoreIDs{Outcomes: idOf("-outcomes"), Decided: idOf("-decided"), Pending: idOf("-pending")}, err
}

// RecordStores adds the current [StoreIDs] to an entity's catalog.
func RecordStores(ctx context.Context, c *client.Client, entity string) error {
	now, err := currentStores(ctx, c, entity)
	if err != nil {
		return err
	}
	return amend(ctx, c, entity, func(id *Identity) { id.Stores = now })
}

// LostStores describes the topics that were deleted or replaced since [RecordStores]. It returns "" if there are none.
func LostStores(ctx context.Context, c *client.Client, entity string) (string, error) {
	last, id, err := EventsOf(entity).Recorded(ctx, c)
	recorded := last.Identity.Stores
	if err != nil || id == "" || recorded == (StoreIDs{}) {
		return "", err
	}
	now, err := currentStores(ctx, c, entity)
	if err != nil {
		return "", err
	}
	var lost []string
	compare := func(before, now, suffix, effect string) {
		if before != "" && before != now {
			lost = append(lost, fmt.Sprintf("topic %s%s was deleted or replaced, so %s", entity, suffix, effect))
		}
	}
	compare(recorded.Outcomes, now.Outcomes, "-outcomes", "a retried command may be applied twice")
	compare(recorded.Decided, now.Decided, "-decided", "a command that a stream sends again may be applied twice")
	compare(recorded.Pending, now.Pending, "-pending", "pending timeouts, calls and parked messages are lost")
	return strings.Join(lost, "; "), nil
}
