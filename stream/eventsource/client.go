package eventsource

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream"
)

// Client sends commands to an entity, and reads its states and events. It only needs a connection to the cluster, so
// it also works in processes that don't run the topology. A Client is safe for concurrent use. Create one per entity
// and reuse it.
//
// Its methods block until the entity replies or the context is done, even if the app isn't running, so always set a
// deadline.
//
// A read reflects every command that was acknowledged to any client before the read began. To guarantee this, reads
// are queued with the key's commands, and cost about as much as a command. Serve frequent reads from a projection
// instead.
type Client[S any] struct{ conn *connection }

// Client returns a client that uses config's connection settings. AppID is not required. The client connects on first
// use.
//
// If the client can reach the app's query ports, it receives replies directly, which is faster than reading the
// replies topic. It authenticates with the credentials in config.Query. Set config.Query.Listen to "off" if the
// client must connect only to the cluster.
//
// If this process runs the entity, pass its app, so that the client can read long histories from the app's stores
// rather than through the replies topic. Otherwise pass nil.
func (e *Entity[S]) Client(config stream.Config, app *stream.App) *Client[S] {
	return &Client[S]{newConnection(e.def, config, app)}
}

// Close closes the client's connections. Pending requests fail; commands in flight fail with [ErrUnknownOutcome].
func (c *Client[S]) Close() { c.conn.close() }

// SendOption configures [Client.Send]. See [ID], [IfVersion], [Cause] and [Meta].
type SendOption func(*Command)

// ID sets the command's ID, which makes retries safe. The default is a random ID.
//
// If a key receives the same command with the same ID again within the [Remember] period, the command has no further
// effect. The caller receives the original outcome, even if it was an error. Using the ID for a different command
// fails with [ErrIDReused]. IDs are scoped to a key, and are limited to 512 bytes.
func ID(id string) SendOption { return func(c *Command) { c.ID = id } }

// IfVersion makes a command fail with [ErrConflict] unless the key is at the given version. A key without events is at
// version 0.
func IfVersion(version int64) SendOption { return func(c *Command) { c.IfVersion = &version } }

// Cause sets [Event.Cause] in the command's events, for example to a request ID or a user ID. The limit is 512 bytes.
func Cause(cause string) SendOption { return func(c *Command) { c.Cause = cause } }

// Reply is the result of a command.
type Reply struct {
	// ID is the command's ID. It is set even if Send fails, so that you can retry the command.
	ID string `json:"id"`
	// Version is the key's version after the command. It is also set if Send returns a [*Rejection] or [ErrConflict].
	Version int64 `json:"version"`
	// Events lists the events that the command recorded.
	Events []Event `json:"events"`
	// EventsErr is set, and Events is nil, if the command succeeded but the client can't read its events. For example,
	// during a deploy a newer process may record an event type that this program doesn't know, which results in
	// [ErrNotUnderstood]. Check EventsErr before you use Events.
	EventsErr error `json:"-"`
	// Position is a point in the events topic after the command's events. To read your own writes, make a projection
	// query wait for this position.
	Position stream.Position `json:"position"`

	// stored holds the raw events if EventsErr is set, so that an HTTP handler can still pass them on.
	stored []json.RawMessage
}

// Send sends a command to a key, and returns once the resulting events are committed. The key must be at most 512
// bytes of UTF-8, without control characters. The command's JSON encoding is limited to 256 KiB and 256 levels.
//
// During a deploy, the process that owns the key may not understand the command yet. Send then retries with the same
// ID until ctx is done.
//
// If the entity rejects the command, the error is a [*Rejection]. The other errors are listed with
// [ErrUnknownOutcome].
func (c *Client[S]) Send(ctx context.Context, key string, command any, options ...SendOption) (Reply, error) {
	return c.conn.send(ctx, key, command, options)
}

func (c *connection) send(ctx context.Context, key string, data any, options []SendOption) (Reply, error) {
	command := Command{ID: rand.Text(), Metadata: MetadataOf(ctx), Data: data}
	for _, option := range options {
		option(&command)
	}
	result := Reply{ID: command.ID}
	m, err := c.def.encodeCommand(key, command)
	if err != nil {
		return result, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	a, err := c.callUntilUnderstood(ctx, key, m)
	if err != nil {
		return result, err
	}
	result.Version = a.Version
	if a.Error != nil {
		return result, a.Error.err()
	}
	result.Position = stream.Position{Topic: entityinfo.Events.Of(c.def.name), Partition: a.Partition, Offset: a.end}
	if a.EventsError != "" {
		result.EventsErr = fmt.Errorf("the key's owner can't repeat the events: %s", a.EventsError)
		return result, nil
	}
	result.Events, result.EventsErr = c.def.decodeEvents(a.Events)
	if result.EventsErr != nil {
		result.stored = a.Events
		c.warnOfEvents.Do(func() {
			c.log.Warn().Err(result.EventsErr).Str("entity", c.def.name).
				Msg("commands succeed, but this program can't read their events, so Reply.EventsErr is set; deploy a newer version")
		})
	}
	return result, nil
}

// State returns a key's current state and version. For a key without events, it returns the zero value and version 0.
// If the process that owns the key uses a state type with different fields, as can happen during a deploy, the client
// computes the state from the events. It also does so if the state doesn't survive JSON.
func (c *Client[S]) State(ctx context.Context, key string) (state S, version int64, err error) {
	s, version, err := c.conn.stateOf(ctx, key)
	return as[S](s), version, err
}

// StateAt computes a key's state at the given version from its events, and returns the state and its version. If the
// key hasn't reached that version yet, StateAt returns the latest state.
func (c *Client[S]) StateAt(ctx context.Context, key string, version int64) (S, int64, error) {
	s, err := c.conn.fold(ctx, key, func(e Event) bool { return e.Version <= version })
	return as[S](s.State), s.Version, err
}

// StateAsOf computes a key's state from the events recorded at or before the given time, and returns the state and
// its version.
func (c *Client[S]) StateAsOf(ctx context.Context, key string, at time.Time) (S, int64, error) {
	s, err := c.conn.fold(ctx, key, func(e Event) bool { return !e.Time.After(at) })
	return as[S](s.State), s.Version, err
}

// History yields, in order, the key's events whose version is greater than after. Pass 0 for all events. It doesn't
// scan other keys' events.
//
// Iteration stops at the first error, such as [ErrNotUnderstood] for an event that this program can't decode. To
// resume later, pass the last complete version; see [Event.Part].
func (c *Client[S]) History(ctx context.Context, key string, after int64) iter.Seq2[Event, error] {
	return c.conn.events(ctx, key, after, (*reading).history)
}

// Follow yields the key's events whose version is greater than after, and then waits for new events. Each event is
// yielded once, in order. When ctx is done, iteration stops without an error.
//
// While any Follow loop is running, the client consumes the new events of all keys. Concurrent loops share that
// consumer.
func (c *Client[S]) Follow(ctx context.Context, key string, after int64) iter.Seq2[Event, error] {
	return c.conn.events(ctx, key, after, (*reading).follow)
}

func (c *connection) events(ctx context.Context, key string, after int64, read func(*reading, context.Context) error) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		r := &reading{conn: c, key: key, version: min(max(0, after), math.MaxInt64-1), yield: func(e Event) bool { return yield(e, nil) }}
		if err := read(r, ctx); err != nil && err != errEnough {
			yield(Event{}, err)
		}
	}
}

// fold computes a key's state by applying its events until wanted returns false.
func (c *connection) fold(ctx context.Context, key string, wanted func(Event) bool) (s snapshot, err error) {
	for e, err := range c.events(ctx, key, 0, (*reading).history) {
		if err == nil && !wanted(e) {
			break
		}
		if err == nil {
			err = s.apply(c.def, e)
		}
		if err != nil {
			return snapshot{}, err
		}
	}
	return s, nil
}
