package eventsource

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/tail"
)

// StoredMessage is a message that an entity keeps for an operator, because something has gone wrong with it.
type StoredMessage struct {
	Key string `json:"key"`
	ID  string `json:"id"`
	// Kind is "command", "event", "outcome", "timeout", "call" or "result".
	Kind string `json:"kind"`
	// Type is the stored name of the type of Data.
	Type string          `json:"type"`
	Data json.RawMessage `json:"data,omitempty"`
	// Since is when it was parked or refused, or when the first failed attempt of a call began.
	Since time.Time `json:"since,omitzero"`
	// Error is empty for a parked message that has only waited behind another one.
	Error string `json:"error,omitempty"`
}

func storedMessage(key string, m *message, since time.Time, reason string) StoredMessage {
	return StoredMessage{key, m.ID, string(cmp.Or(m.Kind, "command")), m.Type, m.Data, since, reason}
}

// Parked returns the parked messages of all keys, in their order. See [ErrParked]. It reads the topic <entity>-pending, so it also works
// while the app is stopped.
func (c *Client[S]) Parked(ctx context.Context) ([]StoredMessage, error) {
	return c.conn.pending(ctx, "parked")
}

// FailingCalls is [Client.Parked] for the calls that wait for another attempt.
func (c *Client[S]) FailingCalls(ctx context.Context) ([]StoredMessage, error) {
	calls, err := c.conn.pending(ctx, "call")
	return slices.DeleteFunc(calls, func(m StoredMessage) bool { return m.Error == "" }), err
}

// Refused returns the commands that were written to [Entity.Commands] and refused, oldest first. They are kept for the time of [Remember],
// in the topic <entity>-outcomes.
func (c *Client[S]) Refused(ctx context.Context) ([]StoredMessage, error) { return c.conn.refused(ctx) }

// Discard gives up a parked message or a call of a key, for good. The key continues with its next message. A saga that has sent the message
// gets an [ErrFailed] as the outcome, and the result of a call is an [ErrUnknownOutcome].
//
// The app must run. The error is an [ErrInvalid] if the key has nothing with this id.
func (c *Client[S]) Discard(ctx context.Context, key, id string) error {
	m := message{Kind: kindDiscard, ID: id}
	if err := m.check(key); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	a, err := c.conn.call(ctx, key, m, false)
	return cmp.Or(err, a.Error.err())
}

func (c *connection) pending(ctx context.Context, prefix string) (list []StoredMessage, err error) {
	// A rescale deletes each moved row from its previous partition. readAll passes that tombstone before the row's copy.
	rows := map[string]StoredMessage{}
	err = c.readAll(ctx, pendingTopic(c.def.name), func(r *plan.Record) error {
		parts := strings.Split(string(r.Key), "\t")
		delete(rows, string(r.Key))
		if parts[0] != prefix || len(parts) != 3 || r.Value == nil {
			return nil
		}
		var row pendingRow
		err := json.Unmarshal(r.Value, &row)
		rows[string(r.Key)] = storedMessage(parts[1], &row.Message, row.Since, row.Error)
		return err
	})
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		list = append(list, rows[key])
	}
	return list, err
}

func (c *connection) refused(ctx context.Context) (list []StoredMessage, err error) {
	seen := map[string]bool{} // a retry writes the row again
	err = c.readAll(ctx, c.def.name+"-outcomes", func(r *plan.Record) error {
		var row outcome
		if !bytes.Contains(r.Value, []byte(`"refused":`)) || json.Unmarshal(r.Value, &row) != nil || row.Refused == nil || row.Error == nil {
			return nil
		}
		if id := rowKey(row.Refused.Key, row.Refused.Message.ID, row.Fingerprint); !seen[id] {
			seen[id] = true
			list = append(list, storedMessage(row.Refused.Key, &row.Refused.Message, row.Refused.Since, row.Error.err().Error()))
		}
		return nil
	})
	slices.SortStableFunc(list, func(a, b StoredMessage) int { return a.Since.Compare(b.Since) })
	return list, err
}

// readAll passes the records that a topic has now to a function.
func (c *connection) readAll(ctx context.Context, topic string, each func(*plan.Record) error) error {
	if c.err != nil {
		return c.err
	}
	t, err := tail.OpenInKeyOrder(ctx, c.kafka, topic, client.EarliestOffset)
	if err == nil {
		defer t.Close()
		t.Take = func(_ int32, records []plan.Record, err error) error {
			for i := 0; i < len(records) && err == nil; i++ {
				err = each(&records[i])
			}
			return err
		}
	}
	for err == nil && !t.CaughtUp() {
		err = t.Next(ctx, true)
	}
	if err != nil {
		return fmt.Errorf("eventsource: read topic %q: %w", topic, err)
	}
	return nil
}
