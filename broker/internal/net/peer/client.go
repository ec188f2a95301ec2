package peer

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/pause"
)

// Config configures a [Client].
type Config struct {
	// Self is this node.
	Self Identity
	// Address returns a node's inter-node address, or false if it is unknown. It is required, and is called for each new
	// connection.
	Address func(node int32) (string, bool)
	// ClusterID returns the cluster's ID, or "" if it isn't known yet. It is required.
	ClusterID func() string
	// Keys, if set, returns the cluster's shared keys. This node authenticates with the first key, and accepts any of
	// them.
	Keys func() [][]byte
	// TLS encrypts the connections, and must verify that the other end is a node. Default: none.
	TLS *tls.Config
	// Lineage returns this node's data directory history and metadata generation, which are sent in the handshake. Judged
	// is called if the other node rejects them. Both are optional.
	Lineage func() Lineage
	Judged  func(by int32, verdict Verdict)
	Logger  zerolog.Logger
}

// maxResponseBytes limits the size of a response.
const maxResponseBytes = 256 << 20

// Client connects this node to the others. It is safe for concurrent use.
type Client struct {
	cfg    Config
	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	mu     sync.Mutex
	lanes  map[laneKey]*lane
	outbox map[int32]*outbox
}

type laneKey struct {
	node int32
	name string
}

// NewClient returns a client without connections.
func NewClient(cfg Config) *Client {
	if cfg.Keys == nil {
		cfg.Keys = noKeys
	}
	c := &Client{cfg: cfg, lanes: map[laneKey]*lane{}, outbox: map[int32]*outbox{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// laneOf picks the connection to use for a request. Fetches get their own lane because they block for a long time,
// and heartbeats because they must not be delayed. AddPartitionsToTxn can wait for the previous transaction's
// markers, so markers must never queue behind it. Producers wait while a backup exchanges its messages.
func laneOf(request kmsg.Request) string {
	switch request.(type) {
	case *kmsg.FetchRequest:
		return "fetch"
	case *kmsg.BrokerHeartbeatRequest:
		return "liveness"
	case *kmsg.AddPartitionsToTxnRequest:
		return "transactions"
	case *kmsg.WriteTxnMarkersRequest:
		return "markers"
	case *kmsg.EnvelopeRequest:
		return "backup"
	}
	return "requests"
}

// Request sends a request to a node and waits for the response, using the highest version that both nodes support.
// The response has the type of request.ResponseKind(), and the caller owns its byte slices. Requests on the same lane
// are handled in order.
//
// Request fails with [ErrUnreachable], [ErrUnsupported], [ErrClosed] or the context's error. If the context's
// deadline passes, the connection is closed. After a failed connection attempt, the next one is delayed by up to 100
// ms.
func (c *Client) Request(ctx context.Context, node int32, request kmsg.Request) (kmsg.Response, error) {
	return c.RequestOn(ctx, node, laneOf(request), request)
}

// RequestOn is like Request, but uses the named lane. Only other requests on that lane can delay it.
func (c *Client) RequestOn(ctx context.Context, node int32, name string, request kmsg.Request) (kmsg.Response, error) {
	key := laneKey{node, "r:" + name}
	c.mu.Lock()
	if c.ctx.Err() != nil {
		c.mu.Unlock()
		return nil, ErrClosed
	}
	l := c.lanes[key]
	if l == nil {
		l = &lane{client: c, node: node, name: key.name}
		c.lanes[key] = l
	}
	c.mu.Unlock()
	return l.request(ctx, request)
}

// Probe checks that a node is reachable, by opening a new connection and performing the handshake. Its error wraps
// the underlying system error, such as syscall.ECONNREFUSED.
func (c *Client) Probe(ctx context.Context, node int32) error {
	conn, _, err := c.connect(ctx, node, "r:probe")
	if err != nil {
		return err
	}
	return conn.Close()
}

// Send sends a message to a node. It never blocks. The message is lost if the node cannot be reached
// or is too slow. The caller must not change the slice afterwards.
func (c *Client) Send(node int32, message []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return
	}
	o := c.outbox[node]
	if o == nil {
		o = &outbox{client: c, node: node, wake: make(chan struct{}, 1)}
		c.outbox[node] = o
		c.tasks.Go(o.run)
	}
	o.put(message)
}

// Close closes all connections. Waiting requests fail.
func (c *Client) Close() {
	c.mu.Lock()
	c.cancel() // under the lock, so that no task starts afterwards
	lanes := c.lanes
	c.lanes = map[laneKey]*lane{}
	c.mu.Unlock()
	for _, l := range lanes {
		l.drop(ErrClosed)
	}
	c.tasks.Wait()
}

// connect connects to a node and performs the handshake.
func (c *Client) connect(ctx context.Context, node int32, lane string) (net.Conn, hello, error) {
	address, ok := c.cfg.Address(node)
	if !ok {
		return nil, hello{}, fmt.Errorf("%w: node %d: unknown address", ErrUnreachable, node)
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	stop := context.AfterFunc(c.ctx, cancel)
	defer stop()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, hello{}, fmt.Errorf("%w: node %d at %s: %w", ErrUnreachable, node, address, err)
	}
	if c.cfg.TLS != nil {
		conn = tlsConn{tls.Client(conn, c.cfg.TLS)}
	}
	cut := context.AfterFunc(ctx, func() { conn.Close() })
	theirs, err := sayHello(ctx, conn, &c.cfg, node, lane)
	if err == nil && !cut() {
		err = context.Cause(ctx)
	}
	if err != nil {
		cut()
		conn.Close()
		return nil, hello{}, fmt.Errorf("%w: node %d at %s: %w", ErrUnreachable, node, address, err)
	}
	return conn, theirs, nil
}

// tlsConn closes without sending TLS's close_notify alert, which can block for seconds if the other node is hung.
// Frames are length-prefixed, so the other node can still detect truncation.
type tlsConn struct{ *tls.Conn }

func (c tlsConn) Close() error { return c.NetConn().Close() }

// dialBackoff gives the pauses between connection attempts. They are short, because a restarting node may soon become a
// leader.
var dialBackoff = pause.Backoff{First: 20 * time.Millisecond, Longest: 100 * time.Millisecond}

// redial tracks the backoff between connection attempts.
type redial struct {
	length time.Duration
	until  time.Time
}

func (r *redial) failed() {
	r.length = dialBackoff.Next(r.length)
	r.until = time.Now().Add(r.length)
}

// wait blocks until the pause or ctx ends. It reports whether the pause is over.
func (r *redial) wait(ctx context.Context) bool {
	rest := time.Until(r.until)
	return rest <= 0 || pause.For(ctx, rest)
}
