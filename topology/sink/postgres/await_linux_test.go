package postgres_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
)

// The app runs in another process, and this one knows only its id.
func TestReaderWaitsForAPosition(t *testing.T) {
	w := newWorld(t, 1)
	w.start("writer")
	waiter, err := stream.NewWaiter(stream.Config{AppID: "app", Bootstrap: []string{w.broker.Addr()}})
	must(t, err)
	defer waiter.Close()
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	await.True(t, "the app has started", func() bool { return waiter.Await(ctx, stream.Position{Topic: numbers.Name}) == nil })
	for range 5 {
		must(t, w.send())
		must(t, waiter.Await(ctx, stream.Position{Topic: numbers.Name, Offset: w.sent.Load()}))
		w.db.Expect(t, "SELECT count(*) FROM numbers", fmt.Sprintf("[[%d]]", w.sent.Load()))
	}
}
