package eventsource

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

var errClosed = errors.New("the client is closed")

// connection is a [Client] without its type parameter.
//
// Replies come back through a topic, and not over a connection to the process that owns the key. That needs no addresses, ports or
// credentials besides those of the cluster. It also makes a reply part of the transaction: a process that has lost its task without knowing
// cannot answer. The price is that each client reads the replies of all clients, though it looks only at one header of the others.
type connection struct {
	def *definition
	app *stream.App
	log zerolog.Logger
	// err is a mistake in the configuration or the entity. If it is set, the fields below are not.
	err error

	ctx     context.Context // ends with close
	cancel  context.CancelCauseFunc
	running sync.WaitGroup
	kafka   *client.Client
	writer  *stream.Writer[string, message]
	// A call is identified by prefix and its number.
	prefix  string
	calls   atomic.Uint64
	replies *hub[answer]
	live    *hub[[]byte]
	// warnOfEvents logs the first [Reply.EventsErr].
	warnOfEvents sync.Once
	// shutdowns tells the HTTP handlers when their server shuts down.
	shutdowns shutdowns
}

// answer is a reply, and an offset of the topic of events that is behind its events.
type answer struct {
	reply
	end int64
	err error
}

func newConnection(d *definition, config stream.Config, app *stream.App) *connection {
	c := &connection{def: d, app: app, log: config.Logger, prefix: rand.Text() + "-"}
	if mistakes := d.check(); len(mistakes) > 0 {
		c.err = &topology.Error{Mistakes: mistakes}
		return c
	}
	c.writer, c.err = stream.NewWriter(config, d.messagesTopic())
	if c.err != nil {
		return c
	}
	c.kafka, c.err = client.New(client.Config{
		Bootstrap: config.Bootstrap, Dialer: config.Dialer, TLS: config.TLS, SASL: config.SASL,
		ClientID: cmp.Or(config.AppID, d.name), Logger: config.Logger, RetryTimeout: cmp.Or(config.StartTimeout, time.Minute),
	})
	if c.err != nil {
		c.writer.Close()
		return c
	}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.replies = newHub[answer](c, d.repliesTopic().Name, 1, c.takeReplies)
	c.live = newHub[[]byte](c, d.name+"-events", followBuffer, c.takeEvents)
	c.live.stopsIdle = true
	return c
}

func (c *connection) close() {
	if c.err != nil {
		return
	}
	c.cancel(errClosed)
	c.replies.close()
	c.live.close()
	c.running.Wait()
	c.writer.Close()
	c.kafka.Close()
}

// call sends a message and waits for its reply.
func (c *connection) call(ctx context.Context, key string, m message) (a answer, err error) {
	failed := func(err error) (answer, error) {
		return a, fmt.Errorf("eventsource: %s, key %q: %w", c.def.name, key, err)
	}
	if c.err != nil {
		return failed(c.err)
	}
	call := c.prefix + strconv.FormatUint(c.calls.Add(1), 36)
	if m.Kind == kindCommand {
		call += needsEnd
	}
	s, err := c.replies.subscribe(ctx, call)
	if err != nil {
		return failed(err)
	}
	defer s.cancel()
	err = c.writer.WriteRecords(ctx, &topology.Record[string, message]{Key: key, Value: m, Headers: []topology.Header{{Key: callHeader, Value: []byte(call)}}})
	if err != nil && !errors.Is(err, stream.ErrUnacknowledged) {
		return failed(err)
	}
	if err == nil {
		a, err = s.next(ctx)
	}
	switch err = cmp.Or(err, a.err); {
	case err == nil:
		return a, nil
	case m.Kind == kindCommand:
		return failed(fmt.Errorf("%w: %w: send it again with the id %q", ErrUnknownOutcome, err, m.ID))
	}
	return failed(fmt.Errorf("no answer: %w: check that the app runs", err))
}

// needsEnd is the end of a call that wants a position.
const needsEnd = "+"

// takeReplies passes replies to the calls of this client.
//
// The task does not know at which offsets its events will be. But the cluster had them before the transaction ended, so they are below the
// high watermark when the reply becomes visible. One lookup serves all replies of a commit.
func (c *connection) takeReplies(records []plan.Record) {
	waiting := map[string]answer{}
	partitions := map[client.Partition]bool{}
	for i := range records {
		r := &records[i]
		if len(r.Headers) == 0 || !c.replies.has(r.Headers[0].Value) {
			continue
		}
		call := string(r.Headers[0].Value)
		var a answer
		a.err = json.Unmarshal(r.Value, &a.reply)
		if a.err != nil || a.Error != nil || call[len(call)-1:] != needsEnd {
			c.replies.publish(call, a)
			continue
		}
		waiting[call] = a
		partitions[client.Partition{Topic: c.live.topic, Partition: a.Partition}] = true
	}
	for p := range partitions {
		c.running.Go(func() { // a partition without a leader must not delay the others
			ends, err := c.kafka.ListOffsets(c.ctx, []client.Partition{p}, client.LatestOffset, false)
			for call, a := range waiting {
				if a.Partition == p.Partition {
					a.end = ends[p]
					a.err = err
					c.replies.publish(call, a)
				}
			}
		})
	}
}

// read sends a read.
func (c *connection) read(ctx context.Context, key string, m message) (reply, error) {
	if err := checkName("key", key); err != nil {
		return reply{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	m.Kind = kindRead
	a, err := c.callUntilUnderstood(ctx, key, m)
	return a.reply, cmp.Or(err, a.Error.err())
}
