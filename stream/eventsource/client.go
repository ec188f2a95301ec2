package eventsource

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/leatlog/leat/stream"
)

// Client sends commands to an entity, and reads its states and events. It needs only a connection to the cluster, so it also works in a
// process that does not run the topology. It is safe for concurrent use. Keep one for each entity.
//
// Its methods wait until the entity answers or their context ends, also while no process runs the app. Give the context a deadline.
//
// Every read includes all commands that were acknowledged before it began, by any client. For that it is queued with the commands
// of the key, and costs about as much as one. Serve frequent reads from a projection.
type Client[S any] struct{ conn *connection }

// Client returns a client with the connection settings of config, which needs no AppID. It connects at its first use.
//
// If the client can reach the app's query ports, it gets its replies from there, which is faster than their topic. It uses
// the credentials in config.Query. Set config.Query.Listen to "off" if the client must connect only to the cluster.
//
// app is the app that runs the entity in this process, or nil. With it, the client reads long histories from the stores of the app and does
// not need to copy them through the topic of the replies.
func (e *Entity[S]) Client(config stream.Config, app *stream.App) *Client[S] {
	return &Client[S]{newConnection(e.def, config, app)}
}

// Close closes the connections. Calls that still wait end with an error, which is an [ErrUnknownOutcome] for commands.
func (c *Client[S]) Close() { c.conn.close() }

// SendOption is an option of [Client.Send]: [ID], [Expect], [Cause] or [Meta].
type SendOption func(*Command)

// ID sets the id of a command, which is random by default. If the key gets the same command with the same id again, within the time of
// [Remember], nothing happens and the caller gets the first outcome, also if that was an error. Another command with that id is an
// [ErrIDReused]. Different keys do not see each other's ids. An id has up to 512 bytes.
func ID(id string) SendOption { return func(c *Command) { c.ID = id } }

// Expect makes a command fail with [ErrConflict] unless the key has this version. 0 means that it has no events.
func Expect(version int64) SendOption { return func(c *Command) { c.Expect = &version } }

// Cause sets a text of up to 512 bytes that the events of the command keep, such as the id of a request or a user.
func Cause(cause string) SendOption { return func(c *Command) { c.Cause = cause } }

// Reply is the result of a command.
type Reply struct {
	// ID is the id of the command. It is also set with an error, so that the command can be sent again.
	ID string `json:"id"`
	// Version is the version of the key after the command. It is also set with a [*Rejection] and with [ErrConflict].
	Version int64 `json:"version"`
	// Events are those that the command has caused.
	Events []Event `json:"events"`
	// EventsErr is set, and Events is nil, if the command has succeeded but its events can't be read. During a
	// deploy, that is an [ErrNotUnderstood] if a newer process has recorded a new type or field. Check it if you use Events.
	EventsErr error `json:"-"`
	// Position is behind these events in their topic. A query of a projection can wait for it.
	Position stream.Position `json:"position"`

	// stored has the encoded events if EventsErr is set.
	stored []json.RawMessage
}

// Send sends a command to a key, and returns when its events are committed. A key is UTF-8 without control characters, of up to 512
// bytes. A command has up to 256 KiB as JSON.
//
// If the key's owner doesn't understand the command, as during a deploy, Send repeats it with the same ID until ctx ends.
//
// The error is a [*Rejection] if the entity has rejected the command. See [ErrUnknownOutcome] for the others.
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
	result.Position = stream.Position{Topic: c.def.name + "-events", Partition: a.Partition, Offset: a.end}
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

// State returns the state of a key and its version. A key without events has the zero value and version 0. If the program that owns the key
// has a state with other fields, as during a deploy, the client computes the state from the events.
func (c *Client[S]) State(ctx context.Context, key string) (state S, version int64, err error) {
	s, version, err := c.conn.stateOf(ctx, key)
	return as[S](s), version, err
}

// StateAt returns the state that a key had at a version, and that version. If the key has not reached it, the result is the latest
// state. The client computes it from the events.
func (c *Client[S]) StateAt(ctx context.Context, key string, version int64) (S, int64, error) {
	s, err := c.conn.fold(ctx, key, func(e Event) bool { return e.Version <= version })
	return as[S](s.State), s.Version, err
}

// StateAsOf is [Client.StateAt] for the events that were recorded up to a time.
func (c *Client[S]) StateAsOf(ctx context.Context, key string, at time.Time) (S, int64, error) {
	s, err := c.conn.fold(ctx, key, func(e Event) bool { return !e.Time.After(at) })
	return as[S](s.State), s.Version, err
}

// History yields the events of a key after a version, in order. With 0 it yields all of them. It reads only the events of this key. An
// error ends the loop, such as [ErrNotUnderstood] at an event that this program doesn't know. To resume later, pass the
// last complete version: see [Event.Part].
func (c *Client[S]) History(ctx context.Context, key string, after int64) iter.Seq2[Event, error] {
	return c.conn.events(ctx, key, after, (*reading).history)
}

// Follow is [Client.History] that continues with new events, each once and in order, until ctx ends. That is not an error. While any loop
// follows a key, the client reads the new events of all keys, once for all loops.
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

// fold computes a state from the first events of a key.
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
