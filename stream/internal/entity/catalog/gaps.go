package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// FindGaps reads all of an entity's events, and returns a [Loss] if a key's versions have a gap. Compaction leaves such
// gaps without changing the topic's ID or start offsets, so [CheckEvents] can't see them.
//
// A stray record that claims version 99 proves nothing. So a gap counts only if the event after it was written in a
// transaction, as apps and imports do, or if the partition lacks offsets that no commit marker explains.
func FindGaps(ctx context.Context, c *client.Client, entity string) error {
	o := EventsOf(entity)
	var versions Sequence
	return c.EachPartition(ctx, o.Topic, func(p client.Partition) error { // a rescale moves keys only to higher partitions
		var next int64
		var mayFollowMarker, lacksOffsets bool
		return c.ReadCommitted(ctx, p, 0, client.LatestOffset, func(r *plan.Record) error {
			if r.Offset > next && !mayFollowMarker && !r.Transactional {
				lacksOffsets = true
			}
			next = r.Offset + 1
			mayFollowMarker = r.Transactional
			if followsGap := versions.Add(r); followsGap && (r.Transactional || lacksOffsets) {
				return &Loss{o, Compacted}
			}
			return nil
		})
	})
}

// RecordGaps is like [FindGaps], but also notes a loss in the catalog, so that nobody else has to read the events.
func RecordGaps(ctx context.Context, c *client.Client, entity string) error {
	loss := FindGaps(ctx, c, entity)
	if !errors.Is(loss, ErrLost) {
		return loss
	}
	if err := amend(ctx, c, entity, func(id *Identity) { id.HasGaps = true }); err != nil {
		return fmt.Errorf("%w (noting the loss in the catalog failed: %w)", loss, err)
	}
	return loss
}

// Sequence follows each key's versions through an events topic. The zero value is ready to use.
type Sequence struct {
	// last holds each key's last version before its first gap, and ahead holds the events after that gap.
	last  map[string]int64
	ahead map[eventID]bool
}

type eventID struct {
	key     string
	version int64
}

// Add takes the next record, and reports whether it is an event whose key lacks an earlier version.
func (s *Sequence) Add(r *plan.Record) (followsGap bool) {
	if s.last == nil {
		s.last = map[string]int64{}
		s.ahead = map[eventID]bool{}
	}
	key := string(r.Key)
	version := versionOf(r)
	if version <= s.last[key] {
		return false
	}
	s.ahead[eventID{key, version}] = true
	for next := (eventID{key, s.last[key] + 1}); s.ahead[next]; next.version++ {
		delete(s.ahead, next)
		s.last[key] = next.version
	}
	return version > s.last[key]
}
