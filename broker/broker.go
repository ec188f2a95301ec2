// Package broker embeds a Leat broker in your program. A broker stores topics as durable, partitioned and replicated
// logs, and speaks the Apache Kafka protocol.
//
//	b, err := broker.Start(ctx, broker.Config{DataDir: "data"})
//	...
//	defer b.Close()
//	// Any Kafka client can now connect to b.Addr().
//
// By default, the broker is a single node that listens on 127.0.0.1:9092, and syncs records to disk before
// acknowledging them. [Config] has fields for the common settings, including those that form a cluster. [Config.Set]
// accepts any setting by name, and [Config.SetFrom] reads a Kafka server.properties file.
//
// To run a broker as its own process, use the `leat broker` command. In tests, use package brokertest.
package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/access/audit"
	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/handler"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/internal/net/peer"
	"github.com/leatlog/leat/internal/kafka/memnet"
	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/sealed"
)

// Broker is a running broker. All methods are safe for concurrent use.
type Broker struct {
	cfg    Config
	logger zerolog.Logger

	logLevel    handler.LogLevel
	limits      atomic.Pointer[limitSettings] // cfg.tuning.Limits, plus any changes made at run time
	limitsKnown atomic.Bool                   // whether limits includes the changes in the metadata

	listeners []*clientListener
	local     *memnet.Listener // accepts the in-memory connections of admin port users
	logins    logins
	metrics   *metrics
	audit     *audit.Log
	quotas    *limit.Meter
	admin     *adminServer
	disk      *vfs.Watched // all file access goes through it
	directory *storage.Directory
	node      *node.Node
	tasks     tasks           // the node's goroutines
	stopped   context.Context // canceled at shutdown, to release goroutines that are waiting
	stop      context.CancelFunc
	unfenced  chan struct{} // closed when the broker is unfenced for the first time

	book            *node.AddressBook
	membership      *node.Membership
	gossip          gossipNetwork // this and the following fields are unset unless the node is clustered
	internal        net.Listener
	internalAddress string // advertised to other nodes
	nodeSecurity    nodeSecurity
	peerListener    *peer.Listener
	peers           *peer.Client
	internalTable   atomic.Pointer[wire.Table]

	backupTo, restoreFrom target
	// takesOver is true if both hold the same backup, which the restored cluster then continues. One may be a damaged copy
	// of the other, so a restore still reads only restoreFrom, and writes only backupTo.
	takesOver bool
	restoring atomic.Pointer[restoreProgress] // nil unless replicas are being downloaded

	exposed   atomic.Bool // the admin port may use the node, see exposeNode
	ready     atomic.Bool
	failed    context.Context // canceled with the first fatal error as its cause
	setFailed context.CancelCauseFunc
	failOnce  sync.Once

	parts     []part // running components, in start order
	closeOnce sync.Once
	closeErr  error

	limitLogs sync.Map // rate-limited loggers, cached by logLimit
}

// part is a running component that Shutdown must stop.
type part struct {
	name string
	stop func(ctx context.Context) error
}

// Start starts a broker and returns once it is ready to serve clients. ctx only applies to startup: the broker keeps
// running until you call [Broker.Close].
//
// If a setting is invalid, the error wraps [ErrConfig]. If Start fails, nothing is left running.
func Start(ctx context.Context, cfg Config) (*Broker, error) {
	b, err := startOnce(ctx, cfg)
	// A node may only learn that it is outdated once it contacts other nodes, so rejoining can take a second attempt. We
	// can't retry with cfg.Listener, which the failed attempt has closed.
	if errors.Is(err, quorum.ErrOutdated) && cfg.tuning.Rejoin && cfg.Listener == nil {
		return startOnce(ctx, cfg)
	}
	return b, err
}

func startOnce(ctx context.Context, cfg Config) (*Broker, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	b := &Broker{cfg: cfg, unfenced: make(chan struct{})}
	b.stopped, b.stop = context.WithCancel(context.Background())
	b.failed, b.setFailed = context.WithCancelCause(context.Background())
	b.disk = vfs.NewWatched(cmp.Or[vfs.FS](sealed.Open(&cfg.sealedTestSettings).Disk, vfs.OS{}))
	b.setLogger(cfg.Logger)
	b.limits.Store(&b.cfg.tuning.Limits)
	b.metrics = newMetrics(b)
	b.logins = newLogins(cfg.tuning.Login, b.metrics.registry)
	b.local = memnet.Listen("local:0")
	if err := b.start(ctx); err != nil {
		_ = b.Close() // report the startup error instead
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
	first := b.listeners[0].registered()
	return net.JoinHostPort(first.Host, fmt.Sprint(first.Port))
}

// AdminAddr returns the HOST:PORT of /healthz, /readyz and /metrics, or "" if they are not served.
func (b *Broker) AdminAddr() string {
	if b.admin == nil {
		return ""
	}
	return b.admin.listener.Addr().String()
}

// AdminURL returns the admin port's base URL, such as "http://127.0.0.1:8080", or "" if the admin port is disabled.
func (b *Broker) AdminURL() string {
	switch {
	case b.admin == nil:
		return ""
	case b.admin.encrypted:
		return "https://" + b.AdminAddr()
	}
	return "http://" + b.AdminAddr()
}

// NodeID returns this node's ID within its cluster.
func (b *Broker) NodeID() int32 { return b.cfg.NodeID }

// Voter reports whether this node is a voting member of the metadata quorum.
func (b *Broker) Voter() bool { return b.node.Quorum.Role() == quorum.Voter }

// Controller returns the active controller's node ID, or -1 if this node doesn't know of one.
func (b *Broker) Controller() int32 {
	leader, _ := b.node.Log.Leader()
	return leader
}

// ClusterID returns the cluster's ID, a 22-character string that never changes.
func (b *Broker) ClusterID() string { return b.membership.ClusterID() }

// Ready reports whether the broker is serving clients.
func (b *Broker) Ready() bool { return b.ready.Load() && b.Err() == nil }

// Done returns a channel that is closed if the broker fails, for example because it can't write its metadata log.
// [Broker.Err] then returns the reason. You must still close a failed broker.
func (b *Broker) Done() <-chan struct{} { return b.failed.Done() }

// Err returns the error that made the broker fail, or nil if it hasn't failed.
func (b *Broker) Err() error { return context.Cause(b.failed) }

// fail records the broker's first fatal error and closes the Done channel.
func (b *Broker) fail(err error) {
	b.failOnce.Do(func() {
		if errors.Is(err, quorum.ErrOutdated) {
			err = b.markOutdated(err)
		}
		b.setFailed(err)
	})
}

// Close shuts the broker down gracefully. When it returns, all appended records are on disk and the broker's
// goroutines have exited.
func (b *Broker) Close() error { return b.Shutdown(context.Background()) }

// Shutdown shuts the broker down gracefully, using ctx to limit the wait for in-flight requests. When ctx is done,
// connections that are still waiting for a response are closed. If ctx is already done, the node stops without
// notifying its cluster.
//
// Further calls wait for the first call to finish, and return the same result.
func (b *Broker) Shutdown(ctx context.Context) error {
	b.closeOnce.Do(func() {
		b.ready.Store(false)
		var failed []error
		for n := len(b.parts) - 1; n >= 0; n-- {
			if err := b.parts[n].stop(ctx); err != nil {
				failed = append(failed, fmt.Errorf("stop %s: %w", b.parts[n].name, err))
			}
		}
		b.closeErr = errors.Join(failed...)
		b.logger.Info().Err(b.closeErr).Msg("broker stopped")
	})
	return b.closeErr
}

// neverFails adapts a stop function that needs no deadline and has no error to report.
func neverFails(stop func()) func(context.Context) error {
	return func(context.Context) error {
		stop()
		return nil
	}
}

// started registers a part that Shutdown stops.
func (b *Broker) started(name string, stop func(ctx context.Context) error) {
	b.parts = append(b.parts, part{name, stop})
}

// healthy returns an error if the broker can't store records.
func (b *Broker) healthy() error {
	switch {
	case b.Err() != nil:
		return errors.New("the broker has failed: see its log")
	case b.exposed.Load() && b.directory.Damaged() != nil:
		return errors.New("the disk has failed: see the broker's log")
	case b.exposed.Load() && b.node.Disk.Hung() != nil:
		return errors.New("the disk hangs: see the broker's log")
	}
	return nil
}

// serving returns an error if the broker isn't serving clients.
func (b *Broker) serving() error {
	if err := b.healthy(); err != nil {
		return err
	}
	if progress := b.restoring.Load(); progress != nil {
		return fmt.Errorf("restoring: %d%%", progress.percent())
	}
	if !b.ready.Load() {
		return errors.New("starting or stopping")
	}
	return nil
}

func (c *Config) quorumDir() string { return datadir.Quorum(c.DataDir) }
