package stream

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/coalesce"
	"github.com/leatlog/leat/stream/internal/included"
)

// ErrInvalidPosition means that a text is not a [Position], or that an app can never reach a position: it does not read the topic,
// the partition does not exist, or the offset is beyond its end. If the position came with a request, answer with status 400.
var ErrInvalidPosition = included.ErrInvalid

// Position is a place in a partition of a topic. It stands for all committed records before it. Pass it to [After] or
// [App.Await] to read your own writes. The zero Position stands for no records, so nothing waits for it.
//
// As text, also in JSON, it looks like "accounts-events:3:1042", which needs no escaping in a header or a URL. The zero
// Position is "". A position loses its meaning if its topic is deleted and created again.
type Position struct {
	Topic     string
	Partition int32
	// Offset is the first offset that does not count. The offsets just before it need not be committed records: they can be
	// markers of transactions, or belong to a transaction that is still open or was aborted.
	Offset int64
}

// ParsePosition reads the result of [Position.String]. The text may come from anyone. The error is an [ErrInvalidPosition].
func ParsePosition(text string) (Position, error) {
	if text == "" {
		return Position{}, nil
	}
	const longestTopic = 249
	topic, numbers, _ := strings.Cut(text, ":")
	first, second, _ := strings.Cut(numbers, ":")
	partition, partitionErr := strconv.ParseUint(first, 10, 31)
	offset, offsetErr := strconv.ParseUint(second, 10, 63)
	if topic == "" || len(topic) > longestTopic || !plan.ValidName(topic) || partitionErr != nil || offsetErr != nil {
		return Position{}, fmt.Errorf("%w: %.300q is not TOPIC:PARTITION:OFFSET: pass on the position of a reply unchanged", ErrInvalidPosition, text)
	}
	return Position{topic, int32(partition), int64(offset)}, nil
}

// String returns TOPIC:PARTITION:OFFSET, or "" for the zero Position.
func (p Position) String() string {
	if p == (Position{}) {
		return ""
	}
	return fmt.Sprintf("%s:%d:%d", p.Topic, p.Partition, p.Offset)
}

// MarshalText implements encoding.TextMarshaler.
func (p Position) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler, see [ParsePosition].
func (p *Position) UnmarshalText(text []byte) (err error) {
	*p, err = ParsePosition(string(text))
	return err
}

// Await waits until the app has processed all records before the positions in all of its processes: their results have passed all
// repartitions, are committed in the output topics, and are stored in the targets of the sinks. [After] describes which results
// come later. To read a table of the app, use After instead, which also waits for the store.
//
// Await returns an [ErrInvalidPosition] or [ErrNotRunning], or the error of ctx together with the partition in which the app is behind.
// Give ctx a deadline. A program that does not run the app uses a [Waiter].
func (a *App) Await(ctx context.Context, positions ...Position) error {
	p, err := a.awaitProcess(ctx)
	if err != nil {
		return err
	}
	err = awaitAll(ctx, p.included, positions)
	if errors.Is(err, coalesce.ErrClosed) {
		return ErrNotRunning
	}
	return err
}

func awaitAll(ctx context.Context, t *included.Tracker, positions []Position) error {
	for _, at := range positions {
		if at == (Position{}) {
			continue
		}
		if err := t.Await(ctx, progress.Position(at)); err != nil {
			return explainWait(at, err)
		}
	}
	return nil
}

func explainWait(at Position, err error) error {
	if errors.Is(err, ErrInvalidPosition) || errors.Is(err, ErrNoApp) {
		return err
	}
	return fmt.Errorf("stream: wait for position %s: %w", at, err)
}

// Waiter waits for the progress of an app that runs in other processes, for example before a SELECT from the table of a sink. It needs
// neither the topology nor a connection to these processes. It is safe for concurrent use, and all calls share their requests to the
// cluster. So create one, keep it, and close it at the end.
type Waiter struct {
	client  *client.Client
	tracker *included.Tracker
}

// NewWaiter returns a waiter for the app config.AppID. It uses only that field, the settings of the connection, StartTimeout and
// Logger. It does not connect yet. It needs the permissions to describe the group and the topics of the app, and to read the
// topic <AppID>-plan.
func NewWaiter(config Config) (*Waiter, error) {
	if err := config.complete(); err != nil {
		return nil, err
	}
	c, err := newClient(config)
	if err != nil {
		return nil, err
	}
	return &Waiter{c, included.NewRemote(c, config.AppID)}, nil
}

// Await is [App.Await]. It returns [ErrNoApp] if the app has never run. While the app is stopped, it waits.
func (w *Waiter) Await(ctx context.Context, positions ...Position) error {
	return awaitAll(ctx, w.tracker, positions)
}

// Close closes the connections. Calls of Await that still wait return an error.
func (w *Waiter) Close() {
	w.tracker.Close()
	w.client.Close()
}
