package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/internal/pause"
)

// ListenerConfig configures a [Listener].
type ListenerConfig struct {
	// Self is this node.
	Self Identity
	// ClusterID returns the cluster's ID, or "" if it isn't known yet. It is required.
	ClusterID func() string
	// Keys, if set, returns the cluster's shared keys. This node authenticates with the first key, and accepts any of
	// them.
	Keys func() [][]byte
	// TLS encrypts the connections, and must verify that the other end is a node. Default: none.
	TLS *tls.Config
	// Refused is called after a failed handshake. It is optional and must not block.
	Refused func(error)
	// Judge, if set, decides whether an authenticated node may connect. Rejecting a node keeps its votes and
	// acknowledgements from ever arriving.
	Judge func(Identity, Lineage) Verdict
	// APIs returns the requests that this node supports. It is required.
	APIs func() []API
	// Receive is called for each message from another node, and takes ownership of the slice. Calls for the same
	// connection are sequential. Blocking slows the sender down.
	Receive func(from Identity, message []byte)
	// Guest, if set, is offered each connection opened by [Client.DialFor]. It reports whether it has taken ownership.
	Guest func(conn net.Conn, principal string, client net.Addr) bool
	// Ended, if set, is called once a node's message connection has closed and all its messages have been delivered. It
	// must not block.
	Ended  func(from Identity)
	Logger zerolog.Logger
}

// Listener accepts connections from other nodes and performs the handshake. It serves message connections itself, and
// returns request connections from [Listener.Accept].
type Listener struct {
	net.Listener
	cfg    ListenerConfig
	accept chan net.Conn
	ctx    context.Context // ends when the listener stops accepting, and its cause says why
	stop   context.CancelCauseFunc
	tasks  sync.WaitGroup
	lobby  limit.Lobby
	open   atomic.Int32 // number of connections in serve
}

// maxPeers limits the total number of pending handshakes and message connections.
const maxPeers = 1024

// NewListener starts accepting connections on inner. Closing the Listener also closes inner.
func NewListener(inner net.Listener, cfg ListenerConfig) *Listener {
	if cfg.Keys == nil {
		cfg.Keys = noKeys
	}
	l := &Listener{Listener: inner, cfg: cfg, accept: make(chan net.Conn)}
	l.ctx, l.stop = context.WithCancelCause(context.Background())
	l.tasks.Go(l.run)
	return l
}

const acceptPause = 250 * time.Millisecond

func (l *Listener) run() {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			var temporary interface{ Temporary() bool }
			if errors.As(err, &temporary) && temporary.Temporary() {
				l.cfg.Logger.Warn().Err(err).Msg("cannot accept a connection from another node: close clients or raise the limit of open files")
				pause.For(l.ctx, acceptPause) // retrying at once would use a whole CPU until a file descriptor is free
				continue
			}
			l.stop(err)
			return
		}
		if l.open.Load() >= maxPeers {
			conn.Close()
			continue
		}
		l.open.Add(1)
		guest := l.lobby.Enter(conn)
		l.tasks.Go(func() { l.serve(guest) })
	}
}

func (l *Listener) serve(guest *limit.Conn) {
	defer l.open.Add(-1)
	keepOpen := context.AfterFunc(l.ctx, func() { guest.Close() })
	defer keepOpen() // a connection that was handed over outlives the listener
	conn, theirs, err := l.handshake(guest)
	if err != nil {
		guest.Close()
		l.cfg.Logger.Debug().Stringer("address", guest.RemoteAddr()).Int32("node", theirs.Node).Err(err).Msg("handshake with a node failed")
		if l.cfg.Refused != nil && !hungUp(err) {
			l.cfg.Refused(fmt.Errorf("connection from %s: %w", guest.RemoteAddr(), err))
		}
		return
	}
	guest.Admit()
	identity := Identity{theirs.Node, theirs.Directory}
	if l.serveGuest(conn, theirs.Lane) {
		return
	}
	if theirs.Lane != messageLane {
		select {
		case l.accept <- conn:
		case <-l.ctx.Done():
			conn.Close()
		}
		return
	}
	defer conn.Close()
	err = receive(conn, func(message []byte) { l.cfg.Receive(identity, message) })
	l.cfg.Logger.Debug().Int32("node", theirs.Node).AnErr("reason", err).Msg("connection from a node ended")
	if l.cfg.Ended != nil {
		l.cfg.Ended(identity)
	}
}

// handshake authenticates the other end, and returns the connection to use from then on.
func (l *Listener) handshake(guest *limit.Conn) (net.Conn, hello, error) {
	conn := guest.Conn // use the raw socket, for sendfile; maxHello already bounds the memory
	if l.cfg.TLS != nil {
		if err := guest.Await(handshakeTimeout); err != nil {
			return nil, hello{}, err
		}
		secured, err := guest.Handshake(l.cfg.TLS)
		if err != nil {
			return nil, hello{}, err
		}
		conn = tlsConn{secured}
	}
	theirs, err := hearHello(conn, &l.cfg)
	return conn, theirs, err
}

// hungUp reports whether an error only says that one side closed the connection, as nodes do when they stop.
func hungUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// Accept returns the next request connection after its handshake. The connection speaks the Kafka protocol.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accept:
		return conn, nil
	case <-l.ctx.Done():
		return nil, context.Cause(l.ctx)
	}
}

// Close closes the listener and the connections for messages. It does not close connections that
// Accept returned.
func (l *Listener) Close() error {
	l.stop(net.ErrClosed)
	err := l.Listener.Close()
	l.tasks.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
