package stream

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/process/coalesce"
	"github.com/leatlog/leat/stream/internal/query/included"
)

// ErrInvalidPosition means that a [Position] is malformed or unreachable. A position is unreachable if the app
// doesn't read its topic, the partition doesn't exist, or the offset is past the partition's end. If the position
// came from an HTTP request, respond with status 400.
var ErrInvalidPosition = included.ErrInvalid

// Position marks a point in a topic partition, and covers all committed records before that point. Pass it to [After]
// or [App.Await] to read your own writes. The zero Position covers no records, so it never causes a wait.
//
// In text and JSON, a Position looks like "accounts-events:3:1042", which needs no escaping in a header or URL. The
// zero Position is "". A position becomes meaningless if its topic is recreated.
type Position struct {
	Topic     string
	Partition int32
	// Offset is the exclusive upper bound. The preceding offset needn't be a committed record: it may be a transaction
	// marker, or belong to an open or aborted transaction.
	Offset int64
}

// ParsePosition parses the format of [Position.String]. It is safe to use on untrusted input. Errors wrap
// [ErrInvalidPosition].
func ParsePosition(text string) (Position, error) {
	if text == "" {
		return Position{}, nil
	}
	topic, numbers, _ := strings.Cut(text, ":")
	first, second, _ := strings.Cut(numbers, ":")
	partition, partitionErr := strconv.ParseUint(first, 10, 31)
	offset, offsetErr := strconv.ParseUint(second, 10, 63)
	if topic == "" || plan.CheckNames(topic) != nil || partitionErr != nil || offsetErr != nil {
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

// Await blocks until the app, across all its processes, has processed every record before the given positions. By
// then the results are committed to the output topics and written to the sinks' targets, with the exceptions listed
// under [After]. If you want to query one of the app's tables, use After instead, which also waits for the store.
//
// Await can fail with [ErrInvalidPosition] or [ErrNotRunning]. Give ctx a deadline. If it expires, the error wraps
// ctx.Err() and names the lagging partition. To wait from a program that doesn't run the app, use a [Waiter].
func (a *App) Await(ctx context.Context, positions ...Position) error {
	p, err := a.awaitProcess(ctx)
	if err != nil {
		return err
	}
	err = p.await(ctx, positions)
	if errors.Is(err, coalesce.ErrClosed) {
		return ErrNotRunning
	}
	return err
}

// await follows positions through the topology that processes them, which changes if another version takes over.
func (p *process) await(ctx context.Context, positions []Position) error {
	serving, cancel := p.queries.UntilSuperseded(ctx)
	defer cancel()
	err := awaitAll(serving, p.included, positions)
	if err == nil {
		err = p.queries.AwaitHandover(ctx) // the offsets may have come from the next version
	}
	if p.queries.IsSuperseded() {
		return awaitAll(ctx, p.includedBySuccessor, positions)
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

// Waiter waits for an app that runs elsewhere to reach a position, for example before you SELECT from a sink's table.
// It only talks to the cluster, and doesn't need the topology. It is safe for concurrent use, and concurrent calls
// share requests, so create one Waiter and reuse it.
type Waiter struct {
	client  *client.Client
	tracker *included.Tracker
}

// NewWaiter returns a Waiter for the app named by config.AppID. Apart from that field, it uses only the connection
// settings, StartTimeout and Logger. It connects on first use. It needs permission to describe the app's group and
// topics, and to read the topic <AppID>-plan.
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

// Await blocks until the app has processed every record before the given positions; see [App.Await] for details. It
// keeps waiting if the app is stopped, but returns [ErrNoApp] if the app has never run.
func (w *Waiter) Await(ctx context.Context, positions ...Position) error {
	return awaitAll(ctx, w.tracker, positions)
}

// Close closes the connections. Pending calls to Await return an error.
func (w *Waiter) Close() {
	w.tracker.Close()
	w.client.Close()
}
