package plantopic

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Waiting returns the places in which records are still waiting. If all of an app's places are
// empty, the app has finished every record whose offset was committed before the call.
func Waiting(ctx context.Context, c *client.Client, app string, places []manifest.WaitingPlace) ([]manifest.WaitingPlace, error) {
	s, err := ReadPlaces(ctx, c, app, places)
	if err != nil {
		return nil, err
	}
	return s.Waiting(places), nil
}

// ReadPlaces returns a snapshot that shows which of some places have records.
func ReadPlaces(ctx context.Context, c *client.Client, app string, places []manifest.WaitingPlace) (*progress.Snapshot, error) {
	s, err := ReadSnapshot(ctx, c, app, Query{Ends: manifest.TopicsOf(places)}, time.Now)
	if err != nil {
		return nil, fmt.Errorf("look for records that wait in the app: %w", err)
	}
	return InspectPlaces(ctx, c, s, places), ctx.Err()
}

// InspectPlaces calls [Inspect] for each place that is a topic rather than a store. Unreadable offsets count as
// records.
func InspectPlaces(ctx context.Context, c *client.Client, s *progress.Snapshot, places []manifest.WaitingPlace) *progress.Snapshot {
	for _, p := range places {
		if p.Store == nil {
			s, _ = Inspect(ctx, c, s, p.Topic)
		}
	}
	return s
}

// FirstWritten returns the first of the named topics that contains a committed record, or "". Unreadable offsets count as records.
func FirstWritten(ctx context.Context, c *client.Client, app string, names []string) (string, error) {
	s, err := ReadSnapshot(ctx, c, app, Query{Ends: names}, time.Now)
	if err != nil {
		return "", err
	}
	s = s.Edit(names, func(_ string, _ int, p *progress.Partition) { p.Committed = 0 })
	for _, name := range names {
		if s, _ = Inspect(ctx, c, s, name); s.Exists(name) && s.HasRecords(name) {
			return name, ctx.Err()
		}
	}
	return "", nil
}
