package eventsource

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// Await waits until the state of a key is one that reached accepts, and returns it with its version. Use it to wait for the end of a saga:
//
//	order, _, err := orders.Await(ctx, "order-7", func(o Order) bool { return o.Status == "sold" || o.Status == "refunded" })
//
// reached gets the current state, and then the state after each further event, so it also sees one that lasts only for a moment. It must not
// change or keep the state. Await does not poll, and continues across restarts of the app.
//
// If ctx ends first, the error wraps that of ctx, and the results are the last state that Await has seen.
func (c *Client[S]) Await(ctx context.Context, key string, reached func(S) bool) (state S, version int64, err error) {
	return c.await(ctx, ctx, key, reached)
}

// await reads the state within ctx, and then waits for events until patience ends.
func (c *Client[S]) await(ctx, patience context.Context, key string, reached func(S) bool) (state S, version int64, err error) {
	if state, version, err = c.State(ctx, key); err != nil || reached(state) {
		return state, version, err
	}
	s := snapshot{Version: version, State: state}
	err = c.conn.await(patience, key, &s, func() bool { return reached(as[S](s.State)) })
	return as[S](s.State), s.Version, err
}

// errNotReached marks the error of an Await that has read the state, and then run out of time.
var errNotReached = errors.New("the state was not reached")

// await applies the further events of a key to a snapshot until reached reports true.
func (c *connection) await(ctx context.Context, key string, s *snapshot, reached func() bool) error {
	for e, err := range c.events(ctx, key, s.Version, (*reading).follow) {
		if err == nil {
			err = s.apply(c.def, e)
		}
		if err != nil {
			*s = snapshot{}
			return err
		}
		if e.Part == e.Parts && reached() { // the key never had the state between two parts
			return nil
		}
	}
	return fmt.Errorf("eventsource: %s, key %q: %w by version %d: %w", c.def.name, key, errNotReached, s.Version, ctx.Err())
}

// AwaitHandler returns a [Client.StateHandler] that first waits as [Client.Await] does, for up to 30 seconds. If the state is not reached by then,
// the status is 202 with the current state, or 404 for a key without events. The caller can then ask again. Once the server
// shuts down, the handler waits for at most three more seconds.
func (c *Client[S]) AwaitHandler(reached func(S) bool) http.Handler {
	return stateHandler(func(ctx context.Context, r *http.Request) (any, int64, error) {
		patience, cancel := c.conn.shutdowns.limit(ctx, awaitAtShutdown)
		defer cancel()
		return c.await(ctx, patience, r.PathValue("key"), reached)
	})
}
