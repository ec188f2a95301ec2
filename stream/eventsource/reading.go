package eventsource

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/query"
)

// reading yields the events of a key, each once and in order, from whichever source has the next one.
type reading struct {
	conn *connection
	key  string
	// version is that of the last event that was yielded.
	version int64
	yield   func(Event) bool
}

// errEnough means that the loop of the user has ended.
var errEnough = errors.New("enough events")

// take yields an event if it is the next one, and reports whether it is not after that.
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

// history yields the events that the key has now.
//
// The first read finds out how many these are. With an app, they then come from its stores. Those can lag a moment behind a commit, and are
// not available during a rebalance. Whatever they cannot provide comes from further reads.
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

// query yields the events up to a version, as far as the stores of the app provide them.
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

// followBuffer is the number of events that wait for a slow follower. It gets older ones from the history.
const followBuffer = 64

// follow yields the history and then new events. It subscribes first, so that no event is between the two.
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

// takeEvents passes new events to those who follow their keys.
func (c *connection) takeEvents(records []plan.Record) {
	for i := range records {
		if r := &records[i]; c.live.has(r.Key) {
			c.live.publish(string(r.Key), bytes.Clone(r.Value))
		}
	}
}
