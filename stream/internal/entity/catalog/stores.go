package catalog

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// StoreIDs holds the IDs of the topics in which an entity remembers its commands and its pending work.
type StoreIDs struct {
	Outcomes string `json:"outcomes"`
	Decided  string `json:"decided"`
	Pending  string `json:"pending"`
}

func currentStores(ctx context.Context, c *client.Client, entity string) (StoreIDs, error) {
	topics, err := c.NeededTopics(ctx, entityinfo.Outcomes.Of(entity), entityinfo.Decided.Of(entity), entityinfo.Pending.Of(entity))
	of := func(p entityinfo.Part) string { return idOf(topics[p.Of(entity)]) }
	return StoreIDs{Outcomes: of(entityinfo.Outcomes), Decided: of(entityinfo.Decided), Pending: of(entityinfo.Pending)}, err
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
	if err != nil {
		return "", err
	}
	var recorded StoreIDs
	if id != "" {
		recorded = last.Identity.Stores
	}
	lostCatalog := false
	if last.Number == 0 {
		lostCatalog, err = hasRecordedEvents(ctx, c, entity)
	}
	if err != nil || (recorded == StoreIDs{} && !lostCatalog) {
		return "", err
	}
	now, err := currentStores(ctx, c, entity)
	if err != nil {
		return "", err
	}
	var lost []string
	compare := func(before, now string, p entityinfo.Part, effect string) {
		hasChanged := before != "" && before != now
		wentWithCatalog := lostCatalog && now == ""
		if hasChanged || wentWithCatalog {
			lost = append(lost, fmt.Sprintf("topic %s was deleted or replaced, so %s", p.Of(entity), effect))
		}
	}
	compare(recorded.Outcomes, now.Outcomes, entityinfo.Outcomes, "a retried command may be applied twice")
	compare(recorded.Decided, now.Decided, entityinfo.Decided, "a command that a stream sends again may be applied twice")
	compare(recorded.Pending, now.Pending, entityinfo.Pending, "pending timeouts, calls and parked messages are lost")
	return strings.Join(lost, "; "), nil
}

// hasRecordedEvents reports whether an app or an import has written one of the partitions' first events. Unlike a mirror,
// they use transactions.
func hasRecordedEvents(ctx context.Context, c *client.Client, entity string) (found bool, err error) {
	err = c.ReadTopic(ctx, EventsOf(entity).Topic, func(r *plan.Record) error {
		found = found || r.Transactional
		return io.EOF // one record is enough
	})
	return found, err
}
