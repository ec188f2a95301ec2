package eventsource

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/process/tail"
)

// StoredMessage describes a parked message, a failing call or a refused command, so that you can investigate it.
type StoredMessage struct {
	Key string `json:"key"`
	ID  string `json:"id"`
	// Kind is "command", "event", "outcome", "timeout", "call" or "result".
	Kind string `json:"kind"`
	// Type is the stored name of Data's type.
	Type string          `json:"type"`
	Data json.RawMessage `json:"data,omitempty"`
	// Since is when the message was parked or refused, or when the call's first failed attempt began.
	Since time.Time `json:"since,omitzero"`
	// Error is the reason for the failure. It is empty for a message that is only queued behind another parked message.
	Error string `json:"error,omitempty"`
}

func storedMessage(key string, m *message, since time.Time, reason string) StoredMessage {
	return StoredMessage{key, m.ID, string(cmp.Or(m.Kind, "command")), m.Type, m.Data, since, reason}
}

// Parked returns all parked messages, ordered by key and then by arrival. See [ErrParked]. It reads the
// <entity>-pending topic, so it works even while the app is stopped.
func (c *Client[S]) Parked(ctx context.Context) ([]StoredMessage, error) {
	return c.conn.pending(ctx, entityinfo.ParkedRow)
}

// FailingCalls returns the calls that have failed at least once and will be retried. It works even while the app is
// stopped.
func (c *Client[S]) FailingCalls(ctx context.Context) ([]StoredMessage, error) {
	calls, err := c.conn.pending(ctx, entityinfo.CallRow)
	return slices.DeleteFunc(calls, func(m StoredMessage) bool { return m.Error == "" }), err
}

// Refused returns the refused commands that were written to [Entity.Commands], oldest first. They are kept in the
// <entity>-outcomes topic for the [Remember] period.
func (c *Client[S]) Refused(ctx context.Context) ([]StoredMessage, error) { return c.conn.refused(ctx) }

// Discard permanently drops a key's parked message or pending call, so that the key can move on. If a saga sent the
// message, the saga receives [ErrFailed] as the outcome. A discarded call's result is [ErrUnknownOutcome].
//
// The app must be running. Discard returns [ErrInvalid] if the key has no parked message or call with this ID.
func (c *Client[S]) Discard(ctx context.Context, key, id string) error {
	m := message{Kind: kindDiscard, ID: id}
	if err := m.check(key); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	a, err := c.conn.call(ctx, key, m, false)
	return cmp.Or(err, a.Error.err())
}

func (c *connection) pending(ctx context.Context, wanted string) (list []StoredMessage, err error) {
	// A rescale writes a tombstone for each moved row in the row's previous partition. readAll delivers that tombstone
	// before the copy in the new partition, so the moved row isn't lost here.
	rows := map[string]StoredMessage{}
	err = c.readAll(ctx, entityinfo.Pending.Of(c.def.name), func(r *plan.Record) error {
		kind, key, _ := entityinfo.SplitPendingKey(r.Key)
		delete(rows, string(r.Key))
		if kind != wanted || r.Value == nil {
			return nil
		}
		var row pendingRow
		err := json.Unmarshal(r.Value, &row)
		rows[string(r.Key)] = storedMessage(key, &row.Message, row.Since, row.Error)
		return err
	})
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		list = append(list, rows[key])
	}
	return list, err
}

func (c *connection) refused(ctx context.Context) (list []StoredMessage, err error) {
	seen := map[string]bool{} // removes duplicates, since each retry rewrites the row
	err = c.readAll(ctx, entityinfo.Outcomes.Of(c.def.name), func(r *plan.Record) error {
		var row outcome
		if !bytes.Contains(r.Value, []byte(`"refused":`)) || json.Unmarshal(r.Value, &row) != nil || row.Refused == nil || row.Error == nil {
			return nil
		}
		if id := entityinfo.RowKey(row.Refused.Key, row.Refused.Message.ID, row.Fingerprint); !seen[id] {
			seen[id] = true
			list = append(list, storedMessage(row.Refused.Key, &row.Refused.Message, row.Refused.Since, row.Error.err().Error()))
		}
		return nil
	})
	slices.SortStableFunc(list, func(a, b StoredMessage) int { return a.Since.Compare(b.Since) })
	return list, err
}

// readAll calls each for every record that is currently in the topic.
func (c *connection) readAll(ctx context.Context, topic string, each func(*plan.Record) error) error {
	if c.err != nil {
		return c.err
	}
	existing := tail.Options{At: client.EarliestOffset, UntilEnd: true, InKeyOrder: true}
	err := tail.Read(ctx, c.kafka, topic, existing, func(_ int32, records []plan.Record, err error) error {
		for i := 0; i < len(records) && err == nil; i++ {
			err = each(&records[i])
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("eventsource: read topic %q: %w", topic, err)
	}
	return nil
}
