package eventsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan/bridge"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/entity/follow"
	"github.com/leatlog/leat/stream/internal/entity/replies"
	"github.com/leatlog/leat/stream/internal/process/coalesce"
	"github.com/leatlog/leat/stream/internal/query"
	"github.com/leatlog/leat/stream/internal/sse"
	"github.com/leatlog/leat/topology"
)

var errClosed = errors.New("the client is closed")

// connection is the non-generic implementation of [Client]. See replies.go for how replies are delivered.
type connection struct {
	def *definition
	app *stream.App
	// seldom is log with a rate limit, for failures that can affect every request.
	log, seldom zerolog.Logger
	// err is set if the configuration or the entity definition is invalid. The fields below are then unset.
	err error

	ctx     context.Context // canceled by close
	cancel  context.CancelCauseFunc
	running sync.WaitGroup
	kafka   *client.Client
	writer  *stream.Writer[string, message]
	// encoding is the serde that writer uses.
	encoding topology.Serde[message]
	replies  *hub[answer]
	live     *hub[[]byte]
	// owners manages the direct reply streams from the processes that own the keys. Streams are opened only if listens is
	// set.
	owners  *replies.Client
	listens bool
	// warnOfEvents ensures that only the first [Reply.EventsErr] is logged.
	warnOfEvents sync.Once
	// shutdowns tells the HTTP handlers when their server shuts down.
	shutdowns sse.Shutdowns
	// lossChecks asks whether the events topic is lost, see [connection.untilLost].
	lossChecks interface { // an interface, because the generic type would slow down every user's build
		Fresh(context.Context) (struct{}, error)
		Closed() bool
		Close()
	}
}

func newConnection(d *definition, config stream.Config, app *stream.App) *connection {
	c := &connection{def: d, app: app, log: config.Logger, seldom: config.Logger.Sample(&zerolog.BurstSampler{Burst: 10, Period: time.Minute})}
	if mistakes := d.check(); len(mistakes) > 0 {
		c.err = &bridge.BuildError{Mistakes: mistakes}
		return c
	}
	commands := d.messagesTopic()
	c.encoding = commands.Value
	c.writer, c.err = stream.NewWriter(config, commands)
	if c.err != nil {
		return c
	}
	c.kafka, c.err = follow.Connect(config, cmp.Or(config.AppID, d.name))
	if c.err != nil {
		c.writer.Close()
		return c
	}
	c.owners, c.err = replies.NewClient(replies.Config{
		Credentials: query.Port(config.Query).Credentials(), NeedsTLS: config.TLS != nil, NeedsLogin: config.SASL != nil,
		Take: c.takeDirectReply, Log: config.Logger.With().Str("entity", d.name).Logger(),
	})
	if c.err != nil {
		c.writer.Close()
		c.kafka.Close()
		return c
	}
	c.listens = config.Query.Listen != query.Off
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.replies = newHub[answer](c, d.repliesTopic().Name, 1, c.takeReplies)
	c.replies.choose = c.chooseReplyPartitions
	c.live = newHub[[]byte](c, entityinfo.Events.Of(d.name), followBuffer, c.takeEvents)
	c.live.stopsIdle = true
	c.lossChecks = coalesce.New(lossInterval, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, c.checkLoss(ctx, config.AppID)
	})
	return c
}

func (c *connection) close() {
	if c.err != nil {
		return
	}
	c.cancel(errClosed)
	c.replies.close()
	c.live.close()
	c.lossChecks.Close()
	c.running.Wait()
	c.owners.Close()
	c.writer.Close()
	c.kafka.Close()
}

// read requests a key's state or events from its owner, and waits for the reply.
func (c *connection) read(ctx context.Context, key string, m message) (reply, error) {
	if err := checkName("key", key); err != nil {
		return reply{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	m.Kind = kindRead
	a, err := c.callUntilUnderstood(ctx, key, m)
	return a.reply, cmp.Or(err, a.Error.err())
}
