package plantopic

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// noteInFlight records how far the previous program has written the topics in which it has left records.
func noteInFlight(ctx context.Context, c *client.Client, compared *deploy.Comparison) error {
	places := compared.PlacesToNote()
	s, err := ReadSnapshot(ctx, c, compared.App, Query{Ends: deploy.TopicsOf(places)}, time.Now)
	if err != nil {
		return fmt.Errorf("look for records in flight: %w", err)
	}
	for _, p := range InspectPlaces(ctx, c, s, places).Waiting(places) {
		compared.NoteInFlight(p, s.Ends(p.Topic))
	}
	return ctx.Err()
}
