package eventsource

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// awaitAtShutdown is how long an AwaitHandler keeps waiting after its server has begun to shut down. Most sagas finish in
// that time. The others may be waiting for a new version, which can't take over until this process has left.
const awaitAtShutdown = 3 * time.Second

// Await blocks until reached returns true for the key's state, and returns that state and its version. Use it to wait
// for a saga to finish:
//
//	order, _, err := orders.Await(ctx, "order-7", func(o Order) bool { return o.Status == "sold" || o.Status == "refunded" })
//
// reached is called with the current state and again after each new event, so it never misses a short-lived state. Later
// events may update the state in place, so copy anything that you want to keep. Await does not poll, and keeps waiting
// if the app restarts.
//
// If ctx is done first, Await returns the last state it saw and an error that wraps ctx.Err().
func (c *Client[S]) Await(ctx context.Context, key string, reached func(S) bool) (state S, version int64, err error) {
	return c.await(ctx, ctx, key, reached)
}

// await takes two contexts: ctx limits the reads of the state, and patience limits the wait for new events.
func (c *Client[S]) await(ctx, patience context.Context, key string, reached func(S) bool) (state S, version int64, err error) {
	if state, version, err = c.State(ctx, key); err != nil {
		return state, version, err
	}
	s := snapshot{Version: version, State: state}
	isReached := func() (done bool, err error) {
		s.lend(func(state any) { done = reached(as[S](state)) })
		if s.stale {
			s, err = c.conn.fold(ctx, key, func(e Event) bool { return e.Version <= s.Version })
		}
		return done, err
	}
	done, err := isReached()
	if !done && err == nil {
		err = c.conn.await(patience, key, &s, isReached)
	}
	return as[S](s.State), s.Version, err
}

// errNotReached means that Await read the state successfully, but timed out waiting for the condition.
var errNotReached = errors.New("the state was not reached")

// await applies the key's new events to s until reached returns true.
func (c *connection) await(ctx context.Context, key string, s *snapshot, reached func() (bool, error)) error {
	for e, err := range c.events(ctx, key, s.Version, (*reading).follow) {
		if err == nil {
			err = s.apply(c.def, e)
		}
		if err != nil {
			*s = snapshot{}
			return err
		}
		if e.Part != e.Parts { // skip the intermediate states within a split event
			continue
		}
		if done, err := reached(); done || err != nil {
			return err
		}
	}
	return fmt.Errorf("eventsource: %s, key %q: %w by version %d: %w", c.def.name, key, errNotReached, s.Version, ctx.Err())
}

// AwaitHandler returns a long-polling handler. It waits up to 30 seconds for reached to return true, and then
// responds like [Client.StateHandler]. On a timeout, it responds with status 202 and the current state, or with 404
// if the key has no events, and the caller can ask again. Once the server starts shutting down, the handler waits at
// most three more seconds.
func (c *Client[S]) AwaitHandler(reached func(S) bool) http.Handler {
	return c.conn.stateHandler(func(ctx context.Context, r *http.Request) (any, int64, error) {
		patience, cancel := c.conn.shutdowns.Limit(ctx, awaitAtShutdown)
		defer cancel()
		return c.await(ctx, patience, r.PathValue("key"), reached)
	})
}
