package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/wake"
)

// Dialer opens a connection to a broker, like [net.Dialer.DialContext].
type Dialer func(ctx context.Context, network, address string) (net.Conn, error)

// Config configures a [Client].
type Config struct {
	// Bootstrap lists broker addresses as HOST:PORT. At least one is required.
	Bootstrap []string
	// ClientID identifies the program in the brokers' logs and metrics. The default is "leat".
	ClientID string
	// Dialer opens connections. The default uses TCP. A program with an embedded broker can use its in-memory
	// dialer.
	Dialer Dialer
	// TLS, if set, encrypts connections. An empty ServerName defaults to the host being dialed.
	TLS *tls.Config
	// SASL, if set, authenticates connections.
	SASL sasl.Mechanism
	// RetryTimeout limits the retries of metadata, group and admin requests until [Client.Outlast] is called.
	// The default is 30 s.
	RetryTimeout time.Duration
	// Logger logs outages and, at debug level, retries.
	Logger zerolog.Logger
	// Unreadable, if set, makes [Client.Read] skip batches that cannot be read, and is called for each.
	Unreadable func(*UnreadableError)
	// Continuity, if set, closes the client if its cluster is restored from a backup.
	Continuity *Continuity
	// Inspect is for tools that would rather show a partial result than wait for the end of an outage. See [Client.CallRoll].
	Inspect bool

	// hangs detects hung brokers. New sets it unless Inspect is set. It lives in Config so that a client created from
	// another client's Config shares the same watch.
	hangs *hangWatch
}

// Partition identifies a partition of a topic.
type Partition struct {
	Topic     string
	Partition int32
}

// Compare orders partitions by topic and number.
func (p Partition) Compare(other Partition) int {
	return cmp.Or(strings.Compare(p.Topic, other.Topic), cmp.Compare(p.Partition, other.Partition))
}

// SetOf returns the partitions in the form that kadm takes, or nil if there are none.
func SetOf(partitions iter.Seq[Partition]) (set kadm.TopicsSet) {
	for p := range partitions {
		set.Add(p.Topic, p.Partition)
	}
	return set
}

// byTopic groups partitions by topic, in sorted order.
func byTopic(partitions iter.Seq[Partition]) kadm.TopicsList { return SetOf(partitions).Sorted() }

// String returns "topic-partition".
func (p Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Partition) }

// Client is connected to a cluster. It is safe for concurrent use.
type Client struct {
	cfg Config
	kgo kgoClient
	log zerolog.Logger

	metadata    metadataCache
	lookups     sharedLookups
	outlasts    atomic.Bool // retry without a time limit; set by Outlast
	expects     atomic.Bool // retry if a topic is unknown; set by ExpectTopics
	switchboard switchboard
	outage      *outage
	local       localAddress
	// continuity is nil unless Config.Continuity is set. endChecks stops the continuity goroutine and the hang watch.
	continuity *continuity
	endChecks  context.CancelFunc

	firstMu sync.Mutex
	first   kgoClient // for transaction protocol version 1; created on first use

	closeOnce sync.Once
	closed    chan struct{}
}

// kgoClient is a *kgo.Client. Fields and method signatures use this interface instead of the concrete type, because Go
// would otherwise compile kgo's generic types again in every package that uses ours, including each user's program.
type kgoClient interface {
	kmsg.Requestor
	Close()
}

func kgoOf(k kgoClient) *kgo.Client { return k.(*kgo.Client) }

// New returns a client. It does not connect yet.
func New(cfg Config) (*Client, error) {
	if len(cfg.Bootstrap) == 0 {
		return nil, errors.New("client: no bootstrap address: give HOST:PORT of at least one broker")
	}
	for _, address := range cfg.Bootstrap {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return nil, fmt.Errorf("client: bootstrap address %q: %w: use HOST:PORT", address, err)
		}
	}
	cfg.ClientID = cmp.Or(cfg.ClientID, "leat")
	if cfg.RetryTimeout <= 0 {
		cfg.RetryTimeout = 30 * time.Second
	}
	c := &Client{cfg: cfg, log: cfg.Logger, closed: make(chan struct{}), outage: &outage{log: cfg.Logger, bootstrap: cfg.Bootstrap}}
	if cfg.Continuity != nil {
		c.continuity = &continuity{client: c, opened: make(chan opening), seen: map[Partition]reach{}}
	}
	var checks context.Context
	checks, c.endChecks = context.WithCancel(context.Background())
	if cfg.hangs == nil && !cfg.Inspect {
		c.cfg.hangs = newHangWatch(checks, c)
	}
	k, err := kgo.NewClient(kgoOptions(c)...)
	if err != nil {
		c.endChecks()
		return nil, fmt.Errorf("client: %w", err)
	}
	c.kgo = k
	if c.continuity != nil {
		go c.continuity.run(checks)
	}
	return c, nil
}

func kgoOptions(c *Client) []kgo.Opt {
	options := append(protocolOptions(c), kgo.WithHooks(c.outage, &c.local))
	if c.cfg.hangs != nil {
		options = append(options, kgo.WithHooks(c.cfg.hangs))
	}
	switch {
	case c.continuity != nil:
		return append(options, kgo.Dialer(c.continuity.dial))
	case c.cfg.Inspect:
		return append(options, kgo.Dialer(c.dialUnlessAbsent), kgo.RetryBackoffFn(c.inspectionPause))
	}
	return append(options, kgo.Dialer(c.cfg.dial))
}

// protocolOptions returns the kgo options that all connections have in common. Callers add the dialer and any hooks.
func protocolOptions(c *Client) []kgo.Opt {
	options := []kgo.Opt{
		kgo.SeedBrokers(c.cfg.Bootstrap...),
		kgo.ClientID(c.cfg.ClientID),
		kgo.RetryTimeout(c.cfg.RetryTimeout),
		kgo.AlwaysRetryEOF(), // otherwise kgo assumes that a broker which dies after accepting a connection requires SASL
		kgo.WithLogger(logAdapter{c.cfg.Logger}),
		kgo.SoftwareNameAndVersion("leat", "1"),
	}
	if c.cfg.SASL != nil {
		// Wrapping the mechanism hides its Close method. Otherwise the first kgo client to close would close the mechanism
		// while others still use it.
		options = append(options, kgo.SASL(struct{ sasl.Mechanism }{c.cfg.SASL}))
	}
	return options
}

// Close closes all connections. Close fetchers, producers and groups first.
func (c *Client) Close() {
	c.closeOnce.Do(func() {
		close(c.closed)
		c.endChecks()
		c.closeFirst()
		c.kgo.Close()
	})
}

// Ping returns nil if a broker answers.
func (c *Client) Ping(ctx context.Context) error {
	if err := kgoOf(c.kgo).Ping(ctx); err != nil {
		return c.noAnswer(ctx, err)
	}
	return nil
}

// noAnswer explains why no broker has answered.
func (c *Client) noAnswer(ctx context.Context, err error) error {
	err = c.diagnose(ctx, c.closedOr(err))
	if errors.Is(err, ErrAccess) {
		return fmt.Errorf("%w (%s)", err, strings.Join(c.cfg.Bootstrap, ", "))
	}
	return fmt.Errorf("client: no broker answers at %v: %w", c.cfg.Bootstrap, err)
}

// Admin returns a kadm client for admin requests that Client has no method for. [Client.Close] closes it.
func Admin(c *Client) *kadm.Client { return kadm.NewClient(kgoOf(c.kgo)) }

// Request implements kmsg.Requestor. It sends a request to a broker that can answer it.
func (c *Client) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp, err := c.kgo.Request(ctx, req)
	if err != nil {
		return nil, c.closedOr(err)
	}
	return resp, nil
}

// request is a kmsg request whose response has the type R.
type request[R kmsg.Response] interface {
	RequestWith(context.Context, kmsg.Requestor) (R, error)
}

// call sends a request once. If the response has an error code, call returns that error along with the response. A response
// without a code of its own has that of its first item.
func (c *Client) call[R kmsg.Response](ctx context.Context, to kmsg.Requestor, req request[R]) (R, error) {
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return resp, c.closedOr(err)
	}
	return resp, messageError(wire.Code(wire.ErrorOf(resp)), wire.MessageOf(resp))
}

// Broker returns a requestor that sends requests to one broker.
func (c *Client) Broker(id int32) kmsg.Requestor { return kgoOf(c.kgo).Broker(int(id)) }

// closedOr returns [ErrClosed] if err occurred after the client was closed. Otherwise it returns err, with advice
// added to TLS and SASL errors.
func (c *Client) closedOr(err error) error {
	if err == nil {
		return nil
	}
	if wake.IsClosed(c.closed) || errors.Is(err, kgo.ErrClientClosed) {
		return ErrClosed
	}
	return explain(err)
}

// sleep waits for d. It returns false early if ctx is done or the client is closed.
func (c *Client) sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	case <-c.closed:
		return false
	}
}

// backoff returns the delay before the nth retry. It starts at 50 ms for n = 1 and doubles up to 1 s.
var backoff = pause.Backoff{First: 50 * time.Millisecond, Longest: time.Second}.After

// logAdapter passes the messages of kgo to zerolog. Most of kgo's warnings are about retries that succeed, so
// only its errors become warnings.
type logAdapter struct{ log zerolog.Logger }

func (l logAdapter) Level() kgo.LogLevel {
	switch level := l.log.GetLevel(); {
	case level <= zerolog.TraceLevel:
		return kgo.LogLevelDebug
	case level <= zerolog.DebugLevel:
		return kgo.LogLevelInfo
	case level >= zerolog.Disabled:
		return kgo.LogLevelNone
	}
	return kgo.LogLevelError
}

func (l logAdapter) Log(level kgo.LogLevel, msg string, pairs ...any) {
	var e *zerolog.Event
	switch level {
	case kgo.LogLevelError:
		e = l.log.Warn()
	case kgo.LogLevelWarn, kgo.LogLevelInfo:
		e = l.log.Debug()
	default:
		e = l.log.Trace()
	}
	e.Fields(pairs).Msg(msg)
}
