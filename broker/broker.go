// Package broker runs a broker: a replicated, durable, partitioned log that speaks
// the Apache Kafka protocol. [Start] embeds a broker in a program. The command `leat broker` runs
// one as a process.
//
//	b, err := broker.Start(ctx, broker.Config{DataDir: "data"})
//	...
//	defer b.Close()
//	// Any Kafka client connects to b.Addr().
//
// The package configures the parts in broker/internal, starts them in order, and stops them in
// reverse order.
package broker

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/access/audit"
	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/handler"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/internal/net/peer"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Broker is a running broker. All methods are safe for concurrent use.
type Broker struct {
	cfg    Config
	env    environment
	logger zerolog.Logger

	logLevel    handler.LogLevel
	limits      atomic.Pointer[limitSettings] // cfg.tuning.Limits with the changes at run time
	limitsKnown atomic.Bool                   // whether limits includes the changes in the metadata

	listeners []*clientListener
	advertise advertised      // of the first listener
	local     *MemoryListener // for dialAs
	logins    logins
	metrics   *metrics
	audit     *audit.Log
	quotas    *limit.Meter
	admin     *adminServer
	disk      *vfs.Watched // the same as env.FS
	directory *storage.Directory
	node      *node.Node
	tasks     tasks           // of the node
	stopped   context.Context // ends when goroutines must stop waiting
	stop      context.CancelFunc
	unfenced  chan struct{} // closed when the broker is unfenced for the first time

	book            *node.AddressBook
	membership      *node.Membership
	gossip          gossipNetwork // empty if no other node can join, like the fields below
	internal        net.Listener
	internalAddress string // for the other nodes
	nodeSecurity    nodeSecurity
	peerListener    *peer.Listener
	peers           *peer.Client
	internalTable   atomic.Pointer[wire.Table]

	backingUp sync.Mutex // held by Backup

	exposed  atomic.Bool // the admin port may use the node, see exposeNode
	ready    atomic.Bool
	failed   chan struct{} // closed when err is set
	failOnce sync.Once
	err      error

	mu       sync.Mutex
	parts    []part // that run, in the order of their start
	closing  bool
	closed   chan struct{} // closed when all parts have stopped
	closeErr error

	limitLogs sync.Map // the loggers of logLimit
}

// part is a part of the broker that Shutdown stops.
type part struct {
	name string
	stop func(ctx context.Context) error
}

// advertised is the address for clients.
type advertised struct {
	host string
	port int32
}

// Start starts a broker and returns when it serves clients. ctx limits the start only: the broker
// runs until Close. If a setting is invalid, the error wraps [ErrConfig]. After an error nothing
// continues to run.
func Start(ctx context.Context, cfg Config) (*Broker, error) {
	b, err := startOnce(ctx, cfg)
	// A node may learn only from the others that it is outdated. A failed start has closed cfg.Listener.
	if errors.Is(err, quorum.ErrOutdated) && cfg.tuning.Rejoin && cfg.Listener == nil {
		return startOnce(ctx, cfg)
	}
	return b, err
}

func startOnce(ctx context.Context, cfg Config) (*Broker, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	b := &Broker{cfg: cfg, failed: make(chan struct{}), closed: make(chan struct{}), unfenced: make(chan struct{})}
	b.stopped, b.stop = context.WithCancel(context.Background())
	b.disk = vfs.NewWatched(cmp.Or[vfs.FS](cfg.disk, vfs.OS{}))
	b.env = environment{FS: b.disk, Now: time.Now, Random: rand.Reader}
	b.setLogger(cfg.Logger)
	b.limits.Store(&b.cfg.tuning.Limits)
	b.metrics = newMetrics(b)
	b.logins = newLogins(cfg.tuning.Login, b.metrics.registry)
	b.local = NewMemoryListener("local:0")
	if err := b.start(ctx); err != nil {
		_ = b.Close() // the error of the start is more important
		if cfg.Listener != nil {
			_ = cfg.Listener.Close()
		}
		return nil, err
	}
	return b, nil
}

// GossipAddr returns the HOST:PORT that new nodes use to join this one, or "" if no node can join.
func (b *Broker) GossipAddr() string { return b.cfg.Gossip }

// ListenAddr returns the address that the first listener is bound to.
func (b *Broker) ListenAddr() string { return b.listeners[0].socket.Addr().String() }

// Addr returns the HOST:PORT that clients of the first listener connect to.
func (b *Broker) Addr() string {
	return net.JoinHostPort(b.advertise.host, fmt.Sprint(b.advertise.port))
}

// AdminAddr returns the HOST:PORT of /healthz, /readyz and /metrics, or "" if they are not served.
func (b *Broker) AdminAddr() string {
	if b.admin == nil {
		return ""
	}
	return b.admin.listener.Addr().String()
}

// AdminURL returns [Broker.AdminAddr] with http:// or https:// in front, or "" if there is no such address.
func (b *Broker) AdminURL() string {
	switch {
	case b.admin == nil:
		return ""
	case b.admin.encrypted:
		return "https://" + b.AdminAddr()
	}
	return "http://" + b.AdminAddr()
}

// NodeID returns the node's id in its cluster.
func (b *Broker) NodeID() int32 { return b.cfg.NodeID }

// Voter reports whether this node is a voting member of the metadata quorum.
func (b *Broker) Voter() bool { return b.node.Quorum.Role() == quorum.Voter }

// Controller returns the id of the active controller as far as this node knows, -1 for unknown.
func (b *Broker) Controller() int32 {
	leader, _ := b.node.Log.Leader()
	return leader
}

// ClusterID returns the id of the cluster. It has 22 characters and never changes.
func (b *Broker) ClusterID() string { return b.membership.ClusterID() }

// Ready reports whether the broker serves clients.
func (b *Broker) Ready() bool { return b.ready.Load() && b.Err() == nil }

// Done returns a channel that is closed when the broker has failed, for example because the disk of
// its metadata log has. Err returns the reason. The caller must still close the broker.
func (b *Broker) Done() <-chan struct{} { return b.failed }

// Err returns why the broker has failed, nil if it has not.
func (b *Broker) Err() error {
	select {
	case <-b.failed:
		return b.err
	default:
		return nil
	}
}

// fail notes that the broker has failed.
func (b *Broker) fail(err error) {
	b.failOnce.Do(func() {
		if errors.Is(err, quorum.ErrOutdated) {
			err = b.markOutdated(err)
		}
		b.err = err
		close(b.failed)
	})
}

// Close stops the broker. When it returns, all appended records are on disk and no goroutine of the
// broker runs.
func (b *Broker) Close() error { return b.Shutdown(context.Background()) }

// Shutdown is Close with a limit. When ctx ends, it closes connections that still wait for a response.
// If ctx has ended before the call, the node does not tell its cluster that it stops. A second call
// waits for the first.
func (b *Broker) Shutdown(ctx context.Context) error {
	b.mu.Lock()
	first := !b.closing
	b.closing = true
	b.mu.Unlock()
	if !first {
		<-b.closed
		return b.closeErr
	}
	b.ready.Store(false)
	var failed []error
	for n := len(b.parts) - 1; n >= 0; n-- {
		if err := b.parts[n].stop(ctx); err != nil {
			failed = append(failed, fmt.Errorf("stop %s: %w", b.parts[n].name, err))
		}
	}
	b.closeErr = errors.Join(failed...)
	b.logger.Info().Err(b.closeErr).Msg("broker stopped")
	close(b.closed)
	return b.closeErr
}

// started registers a part that Shutdown stops.
func (b *Broker) started(name string, stop func(ctx context.Context) error) {
	b.parts = append(b.parts, part{name, stop})
}

// healthy returns why the broker cannot store records, nil if it can.
func (b *Broker) healthy() error {
	if err := b.Err(); err != nil {
		return err
	}
	if !b.exposed.Load() {
		return nil
	}
	return errors.Join(b.directory.Damaged(), b.node.Disk.Hung())
}

// serving returns why the broker does not serve clients, nil if it does.
func (b *Broker) serving() error {
	if err := b.healthy(); err != nil {
		return err
	}
	if !b.ready.Load() {
		return errors.New("starting or stopping")
	}
	return nil
}

// quorumDir returns the directory of the metadata log, which is next to those of the partitions.
func (c *Config) quorumDir() string { return path.Join(c.DataDir, "quorum") }
