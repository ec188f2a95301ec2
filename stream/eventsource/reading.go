package eventsource

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/query"
)

// reading yields a key's events once each and in order. It combines events from the app's stores, read replies and
// the events topic.
type reading struct {
	conn *connection
	key  string
	// version is the last version yielded.
	version int64
	yield   func(Event) bool
}

// errEnough signals that the user has broken out of the range loop.
var errEnough = errors.New("enough events")

// take yields the event if it is next in sequence, and ignores duplicates. inOrder is false if there is a gap before
// the event.
func (r *reading) take(encoded []byte) (inOrder bool, err error) {
	if version, _ := statekey.EventVersion(encoded); version != r.version+1 {
		return version <= r.version, nil
	}
	parts, err := r.conn.def.decodeEvent(encoded)
	if err != nil {
		return false, err
	}
	r.version++
	for _, e := range parts {
		if !r.yield(e) {
			return false, errEnough
		}
	}
	return true, nil
}

// history yields the key's existing events.
//
// An initial read request determines the key's current version. If the client has an app, it then fetches the events
// from the app's stores. The stores can briefly lag behind a commit and are unavailable during a rebalance, so any
// missing events are fetched with more read requests.
func (r *reading) history(ctx context.Context) error {
	var request message
	if r.conn.app == nil {
		request.From = r.version + 1
	}
	page, err := r.conn.read(ctx, r.key, request)
	for last := page.Version; err == nil; page, err = r.conn.read(ctx, r.key, request) {
		for _, encoded := range page.Events {
			if _, err := r.take(encoded); err != nil {
				return err
			}
		}
		if err := r.query(ctx, page.Partition, last); err != nil || r.version >= last {
			return err
		}
		if request.From == r.version+1 {
			return r.conn.def.missing(r.key, request.From)
		}
		request.From = r.version + 1
	}
	return err
}

// query yields events up to version last from the app's stores. It stops early, without an error, if the stores can't
// provide them all.
func (r *reading) query(ctx context.Context, partition int32, last int64) error {
	if r.conn.app == nil || r.version >= last {
		return nil
	}
	ctx = query.WithoutRetries(ctx) // the caller falls back to reads, which need no query port
	rows := r.conn.app.Table(r.conn.def.history).Range(ctx, eventKey(r.key, r.version+1), eventKey(r.key, last+1), stream.InPartition(partition))
	for row, err := range rows {
		if err != nil {
			return nil
		}
		if inOrder, err := r.take(row.Value); err != nil || !inOrder {
			return err
		}
	}
	return nil
}

// followBuffer is the number of live events buffered per follower. A follower that falls further behind catches up
// from the history.
const followBuffer = 64

// follow yields the history and then new events. It subscribes before reading the history, so that no event is missed.
func (r *reading) follow(ctx context.Context) (err error) {
	defer func() {
		if ctx.Err() != nil {
			err = nil
		}
	}()
	if r.conn.err != nil {
		return r.conn.err
	}
	s, err := r.conn.live.subscribe(ctx, r.key)
	if err != nil {
		return fmt.Errorf("eventsource: %s: %w", r.conn.def.name, err)
	}
	defer s.cancel()
	for err == nil {
		err = r.history(ctx)
		for inOrder := true; err == nil && inOrder; {
			var encoded []byte
			if encoded, err = s.next(ctx, nil); err == nil {
				inOrder, err = r.take(encoded)
			}
		}
	}
	return err
}

// takeEvents delivers each new event to its key's followers.
func (c *connection) takeEvents(records []plan.Record) {
	for i := range records {
		if r := &records[i]; c.live.has(r.Key) {
			c.live.publish(string(r.Key), bytes.Clone(r.Value))
		}
	}
}
